// Measures the round trip to a node, and decides whether one node is nearer than another.
//
// The rule: a node is nearer if, as busy as it is now, it answers clearly sooner than the other one ever has. The
// comparison is uneven on purpose. Load cannot make an equally distant node seem nearer, and a near node that is
// overloaded or hangs loses its advantage.

/** Round trips that differ by no more than this count as equal, so that reads are spread within a region. */
export const toleranceMs = 10
/** A near node gets frequent pings, because its overload must show soon. A far one gets few. */
const roundTripsBetweenPings = 5

/** The round trips of the hello and the pings of one connection. Times are milliseconds of the Env's clock. */
export class RoundTrip {
  shortestMs = Infinity
  /** When the oldest unanswered hello or ping was sent; Infinity if there is none. */
  sentAt = Infinity
  /** When the next measurement is due. */
  dueAt = Infinity
  #latestMs = Infinity

  sent(now: number): void {
    this.sentAt = Math.min(this.sentAt, now)
    this.dueAt = Infinity
  }

  answered(ms: number, now: number): void {
    // The first answer is the welcome, which may have waited for a login. So a ping is due immediately.
    const isFirst = this.shortestMs === Infinity
    this.sentAt = Infinity
    this.#latestMs = ms
    this.shortestMs = Math.min(this.shortestMs, ms)
    this.dueAt = isFirst ? now : now + roundTripsBetweenPings * Math.max(toleranceMs, this.shortestMs)
  }

  isNearerThan(other: RoundTrip, now: number): boolean {
    return Math.max(this.#latestMs, now - this.sentAt) + toleranceMs < other.shortestMs
  }
}
