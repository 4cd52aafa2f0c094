// Cluster time: the only clock of the replicated state. Each leader continues it from the log and its predecessor.
import { assert } from '../base/assert.ts'

/** After a longer stall of the leader, cluster time lags instead of jumping: waiting requests run before expiries. */
export const advanceMsMax = 250

/**
 * One node's view of cluster time, in whole milliseconds. It never decreases along the log, stops without a leader, and
 * advances by at most `advanceMsMax` between two turns of a leader.
 */
export class ClusterTime {
  /** Includes fractions of a millisecond, so that short turns add up. */
  #time = 0
  /** The term of the leader whose time was received last. */
  #term = 0
  /** Timestamp of the last entry in the log. */
  #lastStamp = 0
  #since = 0
  #sent = 0
  #leading = false

  /** The current value, which the welcome message and heartbeats contain. */
  get time(): number {
    return Math.floor(this.#time)
  }

  /** The time that the leader and its followers both know. */
  get sharedTime(): number {
    return this.#leading ? this.#sent : this.time
  }

  /** Returns the time for a message of the leader. */
  send(): number {
    return (this.#sent = this.time)
  }

  /** Called with the timestamp of the last entry whenever the end of the log changes. */
  recorded(stamp: number): void {
    this.#lastStamp = stamp
    if (stamp > this.#time) this.#time = stamp
  }

  /** Called with the time in a message of the leader of this term. */
  observe(time: number, term: number): void {
    // A leader that is cut off keeps counting beside its successor.
    // Its time would end the successor's leases too early.
    if (term > this.#term) this.#time = 0
    this.#term = term
    if (time > this.#time) this.#time = time
  }

  /** Called when this node becomes leader; `applied` is the timestamp of the last applied entry. */
  lead(now: number, applied: number): void {
    this.#time = Math.max(this.#time, this.#lastStamp, applied)
    this.#since = now
    this.#leading = true
  }

  /** Called when this node loses leadership. */
  follow(): void {
    this.#leading = false
  }

  /** Called once in each turn of a leader, before it stamps records. Returns the time for the stamps. */
  advance(now: number): number {
    assert(this.#leading, 'only a leader counts time')
    const passed = Math.min(now - this.#since, advanceMsMax)
    if (passed > 0) this.#time += passed
    this.#since = now
    return this.time
  }
}
