// Notices that a store has left a request without an answer. A silent store raises no error for up to a minute.
import type { Env } from '../../base/env.ts'
import { forwardingStore } from './forwarding-store.ts'
import type { ObjectStore } from './object-store.ts'

/** A request to a bucket is repeated after this time. */
const patienceMs = 2_000

/** The calls in progress of the stores that it watches. */
export class OpenRequests {
  readonly #env: Pick<Env, 'now'>
  /** Oldest first. */
  readonly #calls = new Set<{ readonly url: string; readonly since: number }>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  /** Names the store that is late; null if none is. */
  get reason(): string | null {
    const [oldest] = this.#calls
    if (oldest === undefined || this.#env.now() - oldest.since < patienceMs) return null
    return `waiting for an answer from ${oldest.url}`
  }

  watch(store: ObjectStore): ObjectStore {
    const { url } = store
    return forwardingStore(url, call => {
      const open = { url, since: this.#env.now() }
      this.#calls.add(open)
      return call(store).finally(() => this.#calls.delete(open))
    })
  }
}
