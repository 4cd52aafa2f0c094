// Limits how long `stretto start` may take to stop.

/**
 * Tells a stop that hangs from one that waits for the cluster. A voter that the majority needs stays until a learner
 * has caught up. That wait has its own, longer limit, and ending it early would lose the majority.
 */
export class StopDeadline {
  #departure: Promise<void> | null = null

  /**
   * Calls `expire` after `limitMs`. If the node is still departing then, the time begins again when it has departed.
   */
  start(limitMs: number, expire: () => void): void {
    setTimeout(() => {
      if (this.#departure === null) expire()
      else void this.#departure.then(() => setTimeout(expire, limitMs))
    }, limitMs)
  }

  /** The node departs until this promise resolves. */
  allow(departure: Promise<void>): void {
    this.#departure = departure.then(() => {
      this.#departure = null
    })
  }
}
