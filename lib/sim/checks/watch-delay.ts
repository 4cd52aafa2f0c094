// Checks IW6 of docs/internals/invariants.md: while a client can write, its watch reports those writes in time.
import { check } from '../oracle/violation.ts'

/** The limit while nothing is wrong but disks that are slow or hang. */
const delayMsMax = 3_000
/**
 * The limit during all other faults. A node may keep its watches for 10 s while it lags, a client needs 3 s to notice a
 * dead connection, and the watch then has to catch up elsewhere.
 */
const disturbedDelayMsMax = 15_000
/** Other faults can still delay a watch for this long after their end, for example until a link is dialled again. */
const aftereffectMs = 3_000
/** A client that has had no acknowledgement for longer could not write in between, so the delay counts anew. */
const writeGapMsMax = 1_000

/** Compares the acknowledged writes of one client with what its watch of them has reported. */
export class WatchDelayChecker {
  /** The acknowledged writes that the watch has not reported, oldest first. */
  #unreported: { readonly revision: number; readonly at: number }[] = []
  #reportedRevision = 0
  #acknowledgedAt = Number.NEGATIVE_INFINITY
  #writableSince = 0

  reported(revision: number): void {
    this.#reportedRevision = revision
    this.#unreported = this.#unreported.filter(write => write.revision > revision)
  }

  /**
   * @param disturbedUntil - When the last fault so far ends, not counting slow and hung disks.
   * @throws Violation
   */
  acknowledged(revision: number, now: number, disturbedUntil: number): void {
    if (now - this.#acknowledgedAt > writeGapMsMax) this.#writableSince = now
    this.#acknowledgedAt = now
    if (revision > this.#reportedRevision) this.#unreported.push({ revision, at: now })
    const [oldest] = this.#unreported
    if (oldest === undefined) return
    const delayMs = now - Math.max(oldest.at, this.#writableSince)
    const undisturbedMs = Math.min(delayMs, now - disturbedUntil - aftereffectMs)
    check(
      undisturbedMs <= delayMsMax && delayMs <= disturbedDelayMsMax,
      'IW6',
      () =>
        `a watch has not reported revision ${oldest.revision} for ${Math.round(delayMs)} ms in which its client could write`
    )
  }
}
