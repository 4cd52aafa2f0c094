// Writes continuously and measures the longest pause between two responses: the effect of a failover on clients.

import { Random } from '../lib/base/random.ts'
import type { Store } from '../lib/client/store.ts'
import { type Operation, operationOf, type StoreSize } from './workloads.ts'

export interface FailoverGap {
  /** The longest time between two acknowledgements, including a pause that still lasts. */
  readonly longestMs: number
  readonly written: number
  readonly errors: number
}

export class FailoverProbe {
  readonly #write: Operation
  #stopped = false
  #lastAt = performance.now()
  #longestMs = 0
  #written = 0
  #errors = 0
  #callers: readonly Promise<void>[] = []

  constructor(store: StoreSize) {
    this.#write = operationOf('put', store, new Random(1, 'pulse'))
  }

  /** Starts the callers, spread over the clients. */
  begin(clients: readonly Store<Uint8Array>[], callers: number): void {
    this.#lastAt = performance.now()
    this.#callers = Array.from({ length: callers }, (_, at) => this.#call(clients[at % clients.length]!))
  }

  /** The longest gap since the last call. */
  takeGap(): FailoverGap {
    const gap = {
      longestMs: Math.max(this.#longestMs, performance.now() - this.#lastAt),
      written: this.#written,
      errors: this.#errors
    }
    this.#longestMs = 0
    this.#written = 0
    this.#errors = 0
    return gap
  }

  async stop(): Promise<void> {
    this.#stopped = true
    await Promise.all(this.#callers)
  }

  async #call(db: Store<Uint8Array>): Promise<void> {
    while (!this.#stopped) {
      try {
        await this.#write(db)
      } catch {
        this.#errors++
        continue
      }
      const now = performance.now()
      this.#longestMs = Math.max(this.#longestMs, now - this.#lastAt)
      this.#lastAt = now
      this.#written++
    }
  }
}
