// Tracks unanswered requests to a store, so that a node can say what it is waiting for. Without this, a store that does
// not answer would show only after a minute, when the request fails.
import type { Env } from '../../base/env.ts'
import { forwardingStore } from './forwarding-store.ts'
import type { ObjectStore } from './object-store.ts'

/** A request counts as late after this time, which is also when `S3Store` first repeats it. */
const patienceMs = 2_000

/** Records the calls in progress of each store that `watch` has wrapped. */
export class OpenRequests {
  readonly #env: Pick<Env, 'now'>
  /** Oldest first. */
  readonly #calls = new Set<{ readonly url: string; readonly since: number }>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  /** A message that names the store whose answer is late; null if none is. */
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
