// Reads from the changed keys of one transaction what it has done to jobs, and computes the writes that reverse it.
//
// The keys tell the steps apart: a removal deletes a position, the end of a run deletes a claim, and the removal of a
// running job also leaves a notice for its worker. All keys here have one character for each byte.
import { decodeText } from '../../client/encoding.ts'
import { keyBytes } from '../../protocol/kv/key-text.ts'
import { type KeyWrite, leaving, type Move } from '../format/job-moves.ts'
import { decodeJob, decodeTerms, encodeTerms, type Terms } from '../format/job-record.ts'
import {
  deadKey,
  groupOfLine,
  heldKey,
  idOfPosition,
  isClaimKey,
  isReplacementKey,
  jobKey,
  limitsKey,
  parseWaiting,
  pausedKey,
  replacementKey,
  splitQueueKey
} from '../format/queue-keys.ts'
import { isPositionKey, isRecordKey } from './job-history.ts'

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
  if (replacement != null) return { record: Buffer.from(replacement), position: null }
  const record = changes.record && read(changes.record)
  const position = changes.positions.find(change => read(change) !== null)
  if (!record?.length || position === undefined) return null
  // The bytes are copied, because a view would keep a whole message in memory.
  return { record: Buffer.from(record), position: { key: position.key, terms: decodeTerms(read(position)!) } }
}

export function isDeadJob(job: JobLocation | null): boolean {
  return job?.position?.key.startsWith(deadKey('')) === true
}

export function isStoredSchedule(job: StoredJob | null): boolean {
  return job !== null && Boolean(decodeJob(job.record)?.everyMs)
}

/** Whether a worker may start the job as soon as it is written. `now` is in Unix milliseconds. */
export function isOverdue(job: StoredJob, now: number): boolean {
  return !isDeadJob(job) && (decodeJob(job.record)?.time ?? 0) <= now
}

/** Whether the key holds the pause of a queue, or the settings of a group. */
export function isQueueSetting(key: string): boolean {
  const rest = splitQueueKey(key)?.rest ?? ''
  return rest === pausedKey || rest.startsWith(limitsKey(''))
}

/** Splits the key of a record. */
export function partsOfJobKey(key: string): { namespace: string; name: string; prefix: string; id: string } {
  const { rest, ...queue } = splitQueueKey(key)!
  return { ...queue, id: rest.slice(jobKey('').length) }
}

export function removingMove(id: string, { position }: JobLocation): Move {
  if (position === null) return { writes: [{ key: textOf(replacementKey(id)), value: null }] }
  const { writes, wake } = leaving(textOf(position.key), position.terms)
  return { writes: [...writes, { key: textOf(jobKey(id)), value: null }], wake }
}

/** Writes a job to the position that it had, so that it keeps its time and its rank. */
export function returningMove(id: string, { record, position }: StoredJob): Move {
  if (position === null) return { writes: [{ key: textOf(replacementKey(id)), value: record }] }
  const key = textOf(position.key)
  const group = groupOfLine(key)
  // Without this mark, an ordered group would sort the job by the revision at which it has returned.
  const terms = group === undefined ? position.terms : { ...position.terms, wasDelayed: true }
  const writes: KeyWrite[] = [
    { key, value: encodeTerms(terms) },
    { key: textOf(jobKey(id)), value: record }
  ]
  if (terms.holds !== undefined) writes.push({ key: heldKey(terms.holds), value: keyBytes(position.key) })
  if (group === undefined) return { writes }
  return { writes, wake: { group, reason: 'changed', priority: parseWaiting(key).priority } }
}

/** A move has its keys as text. */
function textOf(key: string): string {
  return decodeText(keyBytes(key))
}
