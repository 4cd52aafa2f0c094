// Measures for how long a burst of requests blocks the event loop. The later requests of a burst wait in their sockets,
// so their own latency at the node does not show that queue.
import type { Env } from '../../base/env.ts'

/** Times each burst from its first request until a timer can run again. */
export class BurstTimer {
  readonly #env: Pick<Env, 'after' | 'now'>
  /** Null between bursts. */
  #beganAt: number | null = null
  #longest = { ms: 0, endedAt: Number.NEGATIVE_INFINITY }

  constructor(env: Pick<Env, 'after' | 'now'>) {
    this.#env = env
  }

  onRequest(): void {
    if (this.#beganAt !== null) return
    const beganAt = (this.#beganAt = this.#env.now())
    this.#env.after(0, () => {
      const endedAt = this.#env.now()
      const ms = endedAt - beganAt
      this.#beganAt = null
      // A shorter burst replaces the last one only after as much time as that one has taken.
      if (Math.max(ms, endedAt - this.#longest.endedAt) >= this.#longest.ms) this.#longest = { ms, endedAt }
    })
  }

  /** Returns about the longest burst that has ended since `since`, or that still lasts. */
  longestSince(since: number, now: number): number {
    return Math.max(this.#longest.endedAt >= since ? this.#longest.ms : 0, now - (this.#beganAt ?? now))
  }
}
