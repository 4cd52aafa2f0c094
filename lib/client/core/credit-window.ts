// Decides how many bytes a node may send ahead of the consumer of a watch, and how many may be in transit.
//
// The window must cover the round trip, or distance would limit the rate. But a client may have thousands of watches,
// and a consumer may stop at any time. So a window is what its consumer takes in `coveredMs`, and all windows of a
// client share one budget for what exceeds their usual size.
//
// Other answers wait behind the bytes in transit. So the streams that read existing entries also share one window,
// which is what the link delivers in a round trip and `coveredMs`.

/** The usual size of a window, and its smallest. */
export const aheadBytesMin = 262_144
const aheadBytesMax = 4_194_304
export const extraCreditBytesMax = 16_777_216
const coveredMs = 400
/** A burst is consumed in no time, which says little about the rate. */
const growthMax = 4
/** A node serves no more scans of a connection at a time. */
const sharesMax = 64

export interface CreditBudget {
  /** The part of `extraCreditBytesMax` that no window uses. */
  spareCreditBytes: number
}

/** The window of one subscription. */
export class CreditWindow {
  readonly #budget: CreditBudget
  #bytes = aheadBytesMin
  /** What has been consumed since `#since`. */
  #consumedBytes = 0
  #since: number | null = null
  #isClosed = false

  constructor(budget: CreditBudget) {
    this.#budget = budget
  }

  /** Returns the new size of the window. */
  onConsumed(bytes: number, now: number): number {
    this.#since ??= now
    this.#consumedBytes += bytes
    const ms = now - this.#since
    if (this.#isClosed || (this.#consumedBytes < this.#bytes && ms < coveredMs)) return this.#bytes
    const wanted = Math.min((this.#consumedBytes * coveredMs) / ms, growthMax * this.#bytes, aheadBytesMax)
    this.#resize(Math.max(aheadBytesMin, Math.min(Math.floor(wanted), this.#bytes + this.#budget.spareCreditBytes)))
    this.#consumedBytes = 0
    this.#since = now
    return this.#bytes
  }

  /** Returns its part of the budget. The consumer may still take what has arrived. */
  close(): void {
    this.#isClosed = true
    this.#resize(aheadBytesMin)
  }

  #resize(bytes: number): void {
    this.#budget.spareCreditBytes -= bytes - this.#bytes
    this.#bytes = bytes
  }
}

/** The bytes that may be in transit for all ranges, initial states and index ranges of a client together. */
export class SharedWindow {
  #bytes = aheadBytesMin
  receivedBytes = 0
  /** The streams that wait for data. One that waits for its consumer takes no share. */
  readonly streams = new Set<object>()

  get shareBytes(): number {
    return this.#bytes / Math.min(sharesMax, this.streams.size || 1)
  }

  shrink(): void {
    this.#bytes = aheadBytesMin
  }

  /**
   * Call it when a stream asks for data, and call the result when that has arrived. It resizes the window, and returns
   * by which factor the stream may ask for more, so that streams that leave their shares unused do not slow it down.
   */
  beginRound(askedAt: number): (now: number, roundTripMs: number) => number {
    const before = this.receivedBytes
    return (now, roundTripMs) => {
      const growth = Math.min(growthMax, (coveredMs + roundTripMs) / (now - askedAt))
      // A timely round with little data says nothing against the window.
      const least = growth < 1 ? aheadBytesMin : this.#bytes
      this.#bytes = Math.max(least, (this.receivedBytes - before) * growth)
      return growth
    }
  }
}
