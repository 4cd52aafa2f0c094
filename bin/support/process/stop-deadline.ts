// Limits how long `stretto start` may take to stop.

type After = (ms: number, wake: () => void) => void

/**
 * Tells a stop that hangs from one that waits for the cluster. A voter that the majority needs stays until a learner
 * has caught up. That wait has its own, longer limit, and ending it early would lose the majority.
 */
export class StopDeadline {
  #departure: Promise<void> | null = null
  readonly #after: After

  constructor(after: After = (ms, wake) => setTimeout(wake, ms)) {
    this.#after = after
  }

  /**
   * Calls `expire` after `limitMs`. If the node is still departing then, the time begins again when it has departed.
   */
  start(limitMs: number, expire: () => void): void {
    this.#after(limitMs, () => {
      if (this.#departure === null) expire()
      else void this.#departure.then(() => this.#after(limitMs, expire))
    })
  }

  /** The node departs until this promise resolves. */
  allow(departure: Promise<void>): void {
    this.#departure = departure.then(() => {
      this.#departure = null
    })
  }
}
