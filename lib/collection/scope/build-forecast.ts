// Predicts the end of a build from the keys that it has left, and from the rate at which it has visited them so far.
import type { IndexStatus } from '../../protocol/kv/indexes/inspection.ts'

/** A rate needs some time to show. Writes wait this long for any build, but only once. */
export const measuringMs = 900
/** A build that pauses for longer than an election takes has stopped, and its earlier rate says nothing. */
export const stalledMs = 3_000

/** The progress of one build, together with that of the builds with which it takes turns. */
export class BuildForecast {
  readonly #measuredAt: number
  /** The last count of visited keys, by the id of the index. */
  readonly #counts = new Map<number, number>()
  #window: { readonly since: number; keys: number }
  #progressAt: number

  constructor(now: number) {
    this.#measuredAt = now + measuringMs
    this.#window = { since: now, keys: 0 }
    this.#progressAt = now
  }

  /**
   * Returns when the build with `totalKeys` will end: -Infinity while it is too early to tell, and Infinity without
   * progress. `builds` includes that build.
   */
  update(builds: readonly Pick<IndexStatus, 'id' | 'visitedKeys'>[], totalKeys: number, now: number): number {
    let keysLeft = 0
    for (const { id, visitedKeys } of builds) {
      const keys = visitedKeys - (this.#counts.get(id) ?? visitedKeys)
      this.#counts.set(id, visitedKeys)
      this.#window.keys += keys
      if (keys > 0) this.#progressAt = now
      // The build with the fewest visited keys goes next, so each of the others may get as far as this one.
      keysLeft += Math.max(0, totalKeys - visitedKeys)
    }
    if (now - this.#progressAt >= stalledMs) this.#window = { since: now, keys: 0 }
    if (now < this.#measuredAt) return -Infinity
    const { since, keys } = this.#window
    return keys === 0 ? Infinity : now + (keysLeft * (now - since)) / keys
  }
}
