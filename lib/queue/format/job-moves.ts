// Computes the writes that move a job to its next state. `job-table.ts` and `staged-jobs.ts` commit them.
import { type Comparison, cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { encodeText } from '../../client/values/encoding.ts'
import { type Wake, wakeStep } from './group-tickets.ts'
import {
  emptyValue,
  encodeJob,
  encodeTerms,
  isMalformed,
  type JobHeader,
  type JobRecord,
  type Terms
} from './job-record.ts'
import {
  deadKey,
  dueTimeOf,
  frontPriority,
  groupOfLine,
  heldKey,
  isDue,
  jobKey,
  linePrefix,
  orderOf,
  parseWaiting,
  rankOf,
  replacementKey,
  resultKey,
  type Stamp,
  schedulesGroup,
  sections,
  timeMax
} from './queue-keys.ts'
import { awaitsDeclaredStart, isRun, tryNextRunTime } from './schedule-times.ts'
import type { Operation } from './steps.ts'

export interface KeyWrite {
  readonly key: string
  /** Null deletes the key. */
  readonly value: Uint8Array | null
  readonly ttl?: number
}

export interface Move {
  readonly writes: readonly KeyWrite[]
  readonly wake?: Wake | undefined
}

/** Where a job that is due stands among the others. */
interface Place {
  readonly stamp: Stamp
  /** The job has begun, and its ordered group runs no other job before it. */
  readonly holdsGroup: boolean
  readonly wasDelayed?: boolean
}

/**
 * This offset sorts the retried dead runs of schedules behind all regular runs. Schedules without a group share one
 * line, of which a worker reads only the beginning. The dead runs of one schedule start one at a time, so a thousand of
 * them at the beginning would hold up all other schedules.
 */
const retriedRunsFrom = 8 * 16 ** 10

/**
 * Makes a job wait.
 *
 * @param time - When it is due; null for immediately, with the rank of `stamp`.
 * @param holdsGroup - The job has begun, and its ordered group runs no other job before it.
 */
export function waitingMove(id: string, job: JobRecord, stamp: Stamp, time: number | null, holdsGroup = false): Move {
  if (time === null) return readyMove(id, { ...job, time: stamp.time }, { stamp, holdsGroup })
  const { group, priority } = job
  const holds = holdsGroup ? group : undefined
  const due = { ...stamp, time: Math.min(time, timeMax) }
  // A delayed job without a priority or a group can be claimed directly at its time. Any other must be promoted first.
  const position = (group === undefined && !priority ? 'due/' : sections.scheduled.from) + dueTimeOf(due) + id
  const record = { ...job, position, time: due.time, isHolder: holdsGroup || undefined }
  const writes = writesOf(id, record, { ...termsOf(job), holds, group, priority })
  if (holds !== undefined) writes.push({ key: heldKey(holds), value: encodeText(position) })
  return { writes }
}

/** The condition for adding a job. A stranded replacement may be the only key that holds a chosen id. */
export function isIdFree(id: string, isNewId: boolean): Comparison<Uint8Array>[] {
  return (isNewId ? [jobKey(id)] : [jobKey(id), replacementKey(id)]).map(key => cmp(key).absent())
}

/** Adds a job whose id is free. An id that the caller has chosen may still have the result of an earlier job. */
export function addingMove(id: string, job: JobRecord, stamp: Stamp, time: number | null, isNewId: boolean): Move {
  const { writes, wake } = waitingMove(id, job, stamp, time)
  const move: Move = { writes, wake: wake && { ...wake, reason: 'added' } }
  return isNewId ? move : withWrites(move, [{ key: resultKey(id), value: null }])
}

/**
 * Adds a job in place of one that is not active. If both are due and in the same group, it keeps the place of the
 * earlier one. Otherwise a job that is replaced often would never get to the front of a backlog.
 */
export function replacingMove(id: string, earlier: JobRecord, job: JobRecord, stamp: Stamp, time: number | null): Move {
  const place = parseWaiting(earlier.position)
  const wasDue = !isMalformed(earlier) && earlier.position !== deadKey(id) && isDue(place, stamp.time)
  if (!wasDue || (time ?? 0) > stamp.time || job.group !== earlier.group) return addingMove(id, job, stamp, time, false)
  const rank = { time: place.time, order: orderOf(earlier.position) }
  const holdsGroup = earlier.isHolder === true || place.priority === frontPriority
  return readyMove(id, { ...job, time: earlier.time }, { stamp: rank, holdsGroup, wasDelayed: true })
}

/** Deletes the position of a job that is not active. It also wakes the group, which may have waited for this job. */
export function leaving(position: string, { holds }: Terms): Move {
  const writes = [{ key: position, value: null }]
  if (holds !== undefined) writes.push({ key: heldKey(holds), value: null })
  const group = holds ?? groupOfLine(position)
  if (group === undefined) return { writes }
  return { writes, wake: { group, reason: 'changed', priority: parseWaiting(position).priority } }
}

/** Makes a delayed job due. `terms` are those of its position. */
export function promotingMove(id: string, job: JobRecord, terms: Terms, place: Omit<Place, 'holdsGroup'>): Move {
  const move = readyMove(id, job, { ...place, holdsGroup: terms.holds !== undefined })
  return withWrites(move, leaving(job.position, terms).writes)
}

export function completingMove(id: string, job: JobRecord, stamp: Stamp): Move {
  if (job.everyMs && job.isLast !== true) return nextRunMove(id, job, stamp)
  const ttl = job.rememberMs
  return { writes: [ttl === 0 ? { key: jobKey(id), value: null } : { key: jobKey(id), value: emptyValue, ttl }] }
}

/**
 * The id that a job has once it is dead. A schedule keeps its id for the next run, so its dead run gets a new one,
 * which `token` makes unique.
 */
export function deadIdOf(id: string, job: JobRecord, token: number): string {
  return job.everyMs ? `${id}@${token}` : id
}

export function dyingMove(id: string, job: JobRecord, stamp: Stamp, token: number): Move {
  const deadId = deadIdOf(id, job, token)
  const single = { everyMs: undefined, cron: undefined, timeZone: undefined, regularAt: undefined, isLast: undefined }
  const dead = { ...job, ...single, workerPlannedAt: undefined, position: deadKey(deadId), time: stamp.time }
  const move = job.everyMs ? completingMove(id, job, stamp) : { writes: [] }
  return withWrites(move, writesOf(deadId, dead, { group: job.group }))
}

/** Plans the next run of a schedule, or parks the schedule for a worker that can. */
export function nextRunMove(id: string, job: JobRecord, stamp: Stamp): Move {
  const plannedAt = tryNextRunTime(job, stamp.time) ?? timeMax
  // That worker must know until when the schedule rests: this run may have been an extra one before its start.
  const regularAt = plannedAt === timeMax ? job.regularAt : undefined
  const workerPlannedAt = awaitsDeclaredStart(job, stamp.time) ? undefined : plannedAt
  return waitingMove(id, { ...withoutFailures(job), plannedAt, regularAt, workerPlannedAt }, stamp, plannedAt)
}

/** The job as it was before its first attempt. */
export function withoutFailures(job: JobRecord): JobRecord {
  return {
    ...job,
    failures: 0,
    error: null,
    stack: undefined,
    losses: undefined,
    lostBy: undefined,
    refusedBy: undefined
  }
}

export function withWrites(move: Move, writes: readonly KeyWrite[]): Move {
  return { ...move, writes: [...move.writes, ...writes] }
}

export function operationsOf({ writes, wake }: Move, stamp: Stamp): Operation[] {
  const operations = writeOperationsOf(writes)
  return wake === undefined ? operations : [...operations, wakeStep(wake, stamp)]
}

export function writeOperationsOf(writes: readonly KeyWrite[]): Operation[] {
  return writes.map(({ key, value, ttl }) => (value === null ? op.delete(key) : op.put(key, value, { ttl })))
}

function readyMove(id: string, job: JobRecord, { stamp, holdsGroup, wasDelayed }: Place): Move {
  const { group, priority = 0, everyMs, plannedAt = stamp.time } = job
  if (group === undefined) {
    const position = sections.ready.from + rankOf(priority, stamp) + id
    return { writes: writesOf(id, { ...job, position }, { ...termsOf(job), wasDelayed }) }
  }
  const place = group === schedulesGroup && !everyMs ? { ...stamp, time: retriedRunsFrom + plannedAt } : stamp
  const position = linePrefix(group) + rankOf(holdsGroup ? frontPriority : priority, place) + id
  const terms = { ...termsOf(job), ...(holdsGroup ? { priority } : { wasDelayed }) }
  return {
    writes: writesOf(id, { ...job, position, isHolder: undefined }, terms),
    wake: { group, reason: 'changed', priority }
  }
}

function termsOf(job: JobHeader): Terms {
  const { losses, concurrency, rateMax, ratePerMs } = job
  const run = isRun(job) && { isRun: true, isDeadRun: !job.everyMs || undefined }
  return { losses, concurrency, rateMax, ratePerMs, ...run }
}

function writesOf(id: string, job: JobRecord, terms: Terms): KeyWrite[] {
  return [
    { key: job.position, value: encodeTerms(terms) },
    { key: jobKey(id), value: encodeJob(job) }
  ]
}
