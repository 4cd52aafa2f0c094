// Limits how many reads hold much memory at the same time. All reads share one CPU, so such reads end no later in
// sequence than in rotation.

/** With two, a single very long read holds up no other. */
const permits = 2

/** A semaphore that serves the reads in the order of their arrival. */
export class MemoryPermits {
  #free = permits
  readonly #waiting = new Set<() => void>()

  /** Calls `begin` when the read has a permit, possibly synchronously. The read must then call `release`. */
  acquire(begin: () => void): void {
    if (this.#free === 0) return void this.#waiting.add(begin)
    this.#free--
    begin()
  }

  release(): void {
    const [next] = this.#waiting
    if (next === undefined) return void this.#free++
    this.#waiting.delete(next)
    next()
  }
}
