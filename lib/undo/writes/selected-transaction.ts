// A transaction that the operator has chosen, with all that is needed to take it back.

import { isStoredSchedule } from '../../queue/bulk/job-changes.ts'
import {
  concernsRanJob,
  isDeadJob,
  type JobChanges,
  jobAfter,
  jobBefore,
  type StoredJob
} from '../../queue/format/job-transitions.ts'
import type { JobTimeline } from './job-timeline.ts'
import type { FollowedWrite } from './key-timeline.ts'
import type { NamedKey } from './numbers.ts'
import type { ReplacedEntry } from './past-transaction.ts'

export interface SelectedWrite extends FollowedWrite {
  /** The entry that the transaction has replaced; null if the key was absent. */
  readonly previous: ReplacedEntry | null
  /** What the transaction has written; null for a deletion. It is held only for a preview that shows it. */
  readonly value: Uint8Array | null | undefined
  /** What it has added to an integer; null if a value is no integer. */
  readonly difference: bigint | null
  /** See `advancesInteger`. */
  readonly isAdvance: boolean
  readonly isDeletion: boolean
  readonly treatment: NamedKey['treatment'] | undefined
}

export interface SelectedJob extends FollowedWrite<JobTimeline> {
  /** The job that an undo writes; null if it only removes the one that the transaction has added. */
  readonly before: StoredJob | null
  /** What the transaction has left waiting under the id. */
  readonly after: 'job' | 'schedule' | null
  /** False if it has changed only some keys of the job, as a deletion in pages does. */
  readonly isWhole: boolean
}

export interface SelectedTransaction {
  readonly revision: number
  /** Its writes to keys of the application. */
  readonly writes: readonly SelectedWrite[]
  /** The waiting and delayed jobs that it has added, moved or removed. */
  readonly jobs: readonly SelectedJob[]
  /** The keys of the records of the jobs that had already run when it ended or removed them. */
  readonly ranJobs: readonly string[]
  /** Its writes to ids under which no job was waiting. An undo leaves these ids free. */
  readonly freedIds: readonly FollowedWrite<JobTimeline>[]
  /** True if an undo has committed it. */
  readonly isUndo: boolean
}

/** Returns null if the changes concern only a job that has run. */
export function selectJob(
  followed: FollowedWrite<JobTimeline>,
  changes: JobChanges,
  isUndo: boolean
): SelectedJob | null {
  const before = jobBefore(changes)
  const job = jobAfter(changes)
  const hasWaitingJob = [before, job].some(each => each !== null && !isDeadJob(each))
  const isWhole = hasWaitingJob || isUndo || (concernsRanJob(changes) && repeatsRemoval(followed))
  if (!isWhole && (changes.claim !== undefined || concernsRanJob(changes))) return null
  const after = job && (isStoredSchedule(job) ? 'schedule' : 'job')
  return { ...followed, before, after, isWhole }
}

/**
 * The removal of a job that has run restores nothing. If it follows the removal of that job's replacement, it must
 * still be taken back, because it would otherwise count as a later write that keeps the replacement from returning.
 */
function repeatsRemoval({
  timeline: { removals },
  write: { revision, replaced }
}: FollowedWrite<JobTimeline>): boolean {
  return removals.has(revision) && replaced !== null && removals.has(replaced.revision)
}
