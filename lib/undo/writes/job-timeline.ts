// The timeline of the job that waits under one id, whichever keys hold it. It goes by the key of the job's record.
//
// An addition, a removal, a replacement and a claim are its writes. No undo takes a claim back, so a claim keeps all
// earlier writes in effect. Two steps of workers are no writes, because they leave the waiting job what it was:
// - the end of a run, since a replacement may be waiting meanwhile;
// - a promotion, which makes a delayed job due, or a replacement the job itself.
import { createHash } from 'node:crypto'
import { type JobChanges, type JobLocation, jobAfter, jobBefore, type StoredJob } from '../../queue/bulk/job-changes.ts'
import { decodeJob } from '../../queue/format/job-record.ts'
import { parseWaiting, sectionOf } from '../../queue/format/queue-keys.ts'
import { KeyTimeline } from './key-timeline.ts'

/** Follows one id of one queue. */
export class JobTimeline extends KeyTimeline {
  /** Where the job of the newest write is now; null if it has been removed or claimed. */
  location: JobLocation | null = null
  /** The revisions of the last claim and of the last completion. */
  claimedAt = 0
  completedAt = 0
  /** The revisions that have removed the job. */
  readonly removals = new Set<number>()
  /** Recognizes the job at its promotion. The history is read without earlier values after the selected span. */
  #fingerprint: string | null = null

  /** Takes the changes of the next transaction, and returns true if they are a write of this timeline. */
  advance(revision: number, changes: JobChanges): boolean {
    const { record, replacement, claim, cancellation } = changes
    this.changedAt = revision
    // While a replacement waits, the other keys belong to the job that it is going to replace.
    if (this.location?.position === null && replacement === undefined) return false
    const job = jobAfter(changes)
    if (job !== null && this.#isPromotion(changes, job)) {
      if (this.location !== null) this.#moveTo(job)
      return false
    }
    if (claim?.value === null && cancellation === undefined && replacement === undefined) {
      if (job === null) this.completedAt = revision
      return false
    }
    if (claim?.value != null) this.claimedAt = revision
    if (job === null && (replacement ?? record)?.value === null) this.removals.add(revision)
    this.#moveTo(job)
    return true
  }

  /** Takes the changes of an undo, which is never a step of a worker, whatever its changes look like. */
  advanceByUndo(revision: number, changes: JobChanges): void {
    this.changedAt = revision
    this.#moveTo(jobAfter(changes))
    if (this.location === null) this.removals.add(revision)
  }

  #moveTo(job: StoredJob | null): void {
    this.location = job && { position: job.position }
    this.#fingerprint = job && fingerprintOf(job, job.position === null)
  }

  #isPromotion(changes: JobChanges, job: StoredJob): boolean {
    const wasReplacement = changes.replacement !== undefined
    if (job.position === null) return false
    const becomesDue =
      changes.positions.some(({ key }) => sectionOf(key) === 'scheduled') && parseWaiting(job.position.key).isImmediate
    if (!wasReplacement && !becomesDue) return false
    const before = jobBefore(changes)
    const earlier = before === null ? this.#fingerprint : fingerprintOf(before, wasReplacement)
    return earlier === fingerprintOf(job, wasReplacement)
  }
}

/** Covers what a promotion keeps. A replacement may get another time, but it has a unique nonce. */
function fingerprintOf({ record }: StoredJob, isReplacement: boolean): string {
  const { data = '', time, nonce } = decodeJob(record) ?? {}
  return isReplacement ? `${nonce}` : createHash('sha256').update(`${time} ${nonce} `).update(data).digest('base64')
}
