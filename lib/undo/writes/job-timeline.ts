// The timeline of the job that waits under one id, whichever keys hold it. It goes by the key of the job's record.
//
// An addition, a removal, a replacement and a claim are its writes. No undo takes a claim back, so a claim keeps all
// earlier writes in effect. Two steps of workers are no writes, because they leave the waiting job what it was:
// - the end of a run, since a replacement may be waiting meanwhile;
// - a promotion, which makes a delayed job due, and likewise the takeover of a replacement.
import { createHash } from 'node:crypto'
import {
  forgetsCompletedId,
  type JobChanges,
  type JobLocation,
  jobAfter,
  jobBefore,
  jobIdentityOf,
  mayPreventRemembering,
  type StoredJob,
  transitionOf
} from '../../queue/format/job-transitions.ts'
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
  /** The revisions whose replacement has taken over from a job that was not completed. */
  readonly displacing = new Set<number>()
  /** The revisions without which the id of a completed job would be remembered. */
  readonly forgetting = new Set<number>()
  /** Recognizes the job at its promotion. The history is read without earlier values after the selected span. */
  #fingerprint: string | null = null

  /** Takes the changes of the next transaction, and returns true if they are a write of this timeline. */
  advance(revision: number, changes: JobChanges): boolean {
    this.changedAt = revision
    // While a replacement waits, the other keys belong to the job that it is going to replace.
    if (this.location?.position === null && changes.replacement === undefined) return false
    const job = jobAfter(changes)
    const transition = transitionOf(changes, identity => digestOf(identity) === this.#fingerprintBefore(changes))
    if (transition === 'claim') this.claimedAt = revision
    if (transition === 'completion') this.completedAt = revision
    if (transition === 'removal') this.removals.add(revision)
    if (transition === 'displacement') this.#addWritesSinceClaim(this.displacing)
    if (transition === 'takeover' && mayPreventRemembering(changes)) this.#addWritesSinceClaim(this.forgetting)
    if (forgetsCompletedId(changes)) this.forgetting.add(revision)
    switch (transition) {
      case 'completion':
      case 'release':
        return false
      case 'promotion':
      case 'takeover':
      case 'displacement':
        if (this.location !== null) this.#moveTo(job)
        return false
      case 'write':
      case 'removal':
      case 'claim':
        this.#moveTo(job)
        return true
    }
  }

  /** Takes the changes of an undo, which is never a step of a worker, whatever its changes look like. */
  advanceByUndo(revision: number, changes: JobChanges): void {
    this.changedAt = revision
    this.#moveTo(jobAfter(changes))
    if (this.location === null) this.removals.add(revision)
  }

  #moveTo(job: StoredJob | null): void {
    this.location = job && { position: job.position }
    this.#fingerprint = job && digestOf(jobIdentityOf(job))
  }

  #fingerprintBefore(changes: JobChanges): string | null {
    const before = jobBefore(changes)
    return before === null ? this.#fingerprint : digestOf(jobIdentityOf(before))
  }

  #addWritesSinceClaim(revisions: Set<number>): void {
    for (let write = this.newest; write !== null && write.revision > this.claimedAt; write = write.replaced)
      revisions.add(write.revision)
  }
}

function digestOf(identity: Uint8Array): string {
  return createHash('sha256').update(identity).digest('base64')
}
