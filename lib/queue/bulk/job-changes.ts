// Describes the jobs that an undo changes, and computes its writes. All keys here have one character for each byte.
import { decodeText } from '../../client/values/encoding.ts'
import { keyBytes } from '../../protocol/kv/key-text.ts'
import { type KeyWrite, leaving, type Move } from '../format/job-moves.ts'
import { decodeJob, encodeTerms } from '../format/job-record.ts'
import { isDeadJob, type JobLocation, type StoredJob } from '../format/job-transitions.ts'
import {
  groupOfLine,
  heldKey,
  jobKey,
  limitsKey,
  parseWaiting,
  pausedKey,
  replacementKey,
  splitQueueKey
} from '../format/queue-keys.ts'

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
