// Says what the changed keys of one transaction mean for a job. It is the inverse of `job-moves.ts` and
// `replacements.ts`, so a new move needs a case here.
//
// The keys tell most steps apart: a removal deletes a position, the end of a run deletes a claim, and the removal of a
// running job also leaves a notice for its worker. A takeover changes the same keys however the attempt has ended, so
// its record says whether that was a completion. All keys here have one character for each byte.
import { concatBytes } from '../../base/bytes.ts'
import { encodeText } from '../../client/values/encoding.ts'
import { decodeJob, decodeTerms, emptyValue, type Terms } from './job-record.ts'
import {
  deadKey,
  idOfPosition,
  isClaimKey,
  isPositionKey,
  isRecordKey,
  isReplacementKey,
  jobKey,
  parseWaiting,
  replacementKey,
  sectionOf,
  splitQueueKey
} from './queue-keys.ts'

interface ChangedKey {
  readonly key: string
  readonly value: Uint8Array | null
  readonly previous: { readonly value: Uint8Array } | null
}

/** The changes of one transaction to the keys of one id. Their keys are without the prefix of the queue. */
export interface JobChanges {
  record?: ChangedKey
  replacement?: ChangedKey
  claim?: ChangedKey
  cancellation?: ChangedKey
  readonly positions: ChangedKey[]
}

/** Where a job that is not running is stored. The replacement of a running job has no position. */
export interface JobLocation {
  readonly position: { readonly key: string; readonly terms: Terms } | null
}

export interface StoredJob extends JobLocation {
  readonly record: Uint8Array
}

export type JobTransition =
  /** A job was added, moved or replaced. */
  | 'write'
  | 'removal'
  | 'claim'
  | 'completion'
  /** An attempt has ended, and has left a job with its id: a retry, a dead job or the next run. */
  | 'release'
  /** A worker has made a delayed job due. */
  | 'promotion'
  /** A replacement has become the job, after the earlier one was completed or removed. */
  | 'takeover'
  /** A replacement has become the job, and has deleted one that is not known to be completed. */
  | 'displacement'

const cancelKeyPattern = /^cancel\/[^/]*\/\d+\//

/** Groups changes by the key of their job's record, and leaves out those that belong to no job. */
export function changesByJob(changes: readonly ChangedKey[]): Map<string, JobChanges> {
  const jobs = new Map<string, JobChanges>()
  for (const each of changes) {
    const parts = splitQueueKey(each.key)
    if (parts === null) continue
    const { prefix, rest } = parts
    const change = { ...each, key: rest }
    const job = (id: string): JobChanges => {
      const key = prefix + jobKey(id)
      if (!jobs.has(key)) jobs.set(key, { positions: [] })
      return jobs.get(key)!
    }
    if (isRecordKey(rest)) job(rest.slice(jobKey('').length)).record = change
    else if (isReplacementKey(rest)) job(rest.slice(replacementKey('').length)).replacement = change
    else if (isClaimKey(rest)) job(idOfPosition(rest)).claim = change
    else if (isPositionKey(rest)) job(idOfPosition(rest)).positions.push(change)
    else if (cancelKeyPattern.test(rest) && change.value !== null)
      job(rest.replace(cancelKeyPattern, '')).cancellation = change
  }
  return jobs
}

/** The job that the transaction has found waiting, delayed or dead; null if it has changed no such job. */
export function jobBefore(changes: JobChanges): StoredJob | null {
  return storedJobOf(changes, ({ previous }) => previous?.value ?? null)
}

/** The job that the transaction has left waiting, delayed or dead; null if it has written no such job. */
export function jobAfter(changes: JobChanges): StoredJob | null {
  return storedJobOf(changes, ({ value }) => value)
}

function storedJobOf(changes: JobChanges, read: (change: ChangedKey) => Uint8Array | null): StoredJob | null {
  const replacement = changes.replacement && read(changes.replacement)
  if (replacement != null) return { record: new Uint8Array(replacement), position: null }
  const record = changes.record && read(changes.record)
  const position = changes.positions.find(change => read(change) !== null)
  if (!record?.length || position === undefined) return null
  // The bytes are copied, because a view would keep a whole message in memory.
  return { record: new Uint8Array(record), position: { key: position.key, terms: decodeTerms(read(position)!) } }
}

export function isDeadJob(job: JobLocation | null): boolean {
  return job?.position?.key.startsWith(deadKey('')) === true
}

/**
 * Names the step that these changes amount to. It needs no earlier values.
 * @param isSameJob - Whether the job that waited under this id before has this `jobIdentityOf`.
 */
export function transitionOf(changes: JobChanges, isSameJob: (identity: Uint8Array) => boolean): JobTransition {
  const { record, replacement, claim, cancellation, positions } = changes
  const job = jobAfter(changes)
  if (job?.position != null) {
    if (replacement !== undefined && isSameJob(jobIdentityOf({ ...job, position: null }))) {
      const endsEarlierJob = claim !== undefined || positions.some(({ value }) => value === null)
      return endsEarlierJob && decodeJob(job.record)!.followsCompletion !== true ? 'displacement' : 'takeover'
    }
    const wasScheduled = positions.some(({ key }) => sectionOf(key) === 'scheduled')
    if (wasScheduled && parseWaiting(job.position.key).isImmediate && isSameJob(jobIdentityOf(job))) return 'promotion'
  }
  if (claim?.value != null) return 'claim'
  if (claim !== undefined && cancellation === undefined && replacement === undefined)
    return job === null ? 'completion' : 'release'
  return job === null && (replacement ?? record)?.value === null ? 'removal' : 'write'
}

/** What a promotion or a takeover keeps of a job. A replacement may get another time, but it has a unique nonce. */
export function jobIdentityOf({ record, position }: StoredJob): Uint8Array {
  const { data = emptyValue, time, nonce } = decodeJob(record) ?? {}
  return position === null ? encodeText(`${nonce}`) : concatBytes([encodeText(`${time} ${nonce} `), data])
}

/** Whether the changes overwrite or delete the empty record that remembers the id of a completed job. */
export function forgetsCompletedId({ record }: JobChanges): boolean {
  return record?.previous?.value.length === 0 && record.value?.length !== 0
}

/** Whether the id would be remembered without this takeover. If the earlier record is unknown, it may have been. */
export function mayPreventRemembering({ record }: JobChanges): boolean {
  return record?.previous == null || decodeJob(record.previous.value)?.rememberMs !== 0
}

/** Whether the changes end, remove or replace a job that is running, completed or dead. */
export function concernsRanJob(changes: JobChanges): boolean {
  const { record, replacement, claim } = changes
  const before = jobBefore(changes)
  const after = jobAfter(changes)
  // The undo of a retry makes the job dead again, which runs nothing.
  if (isDeadJob(before)) return after === null
  const isFirstReplacement = replacement?.previous === null
  return claim?.value === null || record?.previous?.value.length === 0 || isDeadJob(after) || isFirstReplacement
}
