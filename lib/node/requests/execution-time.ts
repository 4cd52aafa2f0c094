// Keeps account of the time that a leader spends on commands.

/** Older work fades with this time constant, so that a burst does not count as a lasting load. */
const memoryMs = 1_000
/** Sending, writing and applying a changeset take several times as long as its rule, so this is near the capacity. */
const busyShare = 0.15

/** The total time of the commands, and their recent share of all time. */
export class ExecutionTime {
  #totalMs = 0
  #recentMs = 0
  #addedAt = 0

  get totalMs(): number {
    return this.#totalMs
  }

  add(ms: number, now: number): void {
    this.#totalMs += ms
    this.#recentMs = this.#recentMsAt(now) + ms
    this.#addedAt = now
  }

  isNearCapacity(now: number): boolean {
    return this.#recentMsAt(now) >= busyShare * memoryMs
  }

  #recentMsAt(now: number): number {
    return this.#recentMs * Math.exp((this.#addedAt - now) / memoryMs)
  }
}
