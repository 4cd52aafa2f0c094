// Computes the writes that move a job to its next state. `job-table.ts` and `staged-jobs.ts` commit them.
import { encodeText } from '../../client/encoding.ts'
import { type Comparison, cmp } from '../../client/txn/comparisons.ts'
import { type Op, type OpKind, op } from '../../client/txn/operations.ts'
import { emptyValue, encodeJob, encodeTerms, type JobRecord, type Terms } from './job-record.ts'
import {
  deadKey,
  dueTimeOf,
  frontPriority,
  groupOfLine,
  heldKey,
  jobKey,
  lanes,
  linePrefix,
  rankOf,
  rankPrefix,
  restKey,
  resultKey,
  type Stamp,
  timeMax,
  turnKey
} from './queue-keys.ts'

export type Operation = Op<OpKind, Uint8Array>
/** Writes under a condition, as a nested transaction. */
export type Step = Op<'txn', Uint8Array>

export interface KeyWrite {
  readonly key: string
  /** Null deletes the key. */
  readonly value: Uint8Array | null
  readonly ttl?: number
}

export interface Move {
  readonly writes: readonly KeyWrite[]
  /** The group in whose line a job may be able to start after the writes. */
  readonly wakes?: string | undefined
  /** That of the job. */
  readonly priority?: number | undefined
}

/** The value of the `turn/` key of a resting group begins with it. It sorts behind every ticket. */
export const restMark = '~'

/**
 * Makes a job wait.
 *
 * @param time - When it is due; null for immediately, with the rank of `stamp`.
 * @param keepsOrder - The job has started before, so an ordered group runs no other job before it.
 */
export function waitingMove(id: string, job: JobRecord, stamp: Stamp, time: number | null, keepsOrder = false): Move {
  const { group, priority = 0, losses, concurrency, rateMax, ratePerMs } = job
  const holds = keepsOrder && concurrency === 1 ? group : undefined
  if (time === null) {
    const prefix = group === undefined ? lanes.ready.from : linePrefix(group)
    const position = prefix + rankOf(holds === undefined ? priority : frontPriority, stamp) + id
    const writes = writesOf(id, { ...job, position, time: stamp.time }, { losses, concurrency, rateMax, ratePerMs })
    return { writes, wakes: group, priority }
  }
  const due = { ...stamp, time: Math.min(time, timeMax) }
  // A timed job needs no promotion, but has neither a priority nor a line.
  const position = (group === undefined && priority === 0 ? 'due/' : lanes.scheduled.from) + dueTimeOf(due) + id
  const writes = writesOf(id, { ...job, position, time: due.time }, { losses, holds })
  if (holds !== undefined) writes.push({ key: heldKey(holds), value: encodeText(position) })
  return { writes, priority }
}

/** Adds a job whose id is free. An id that the caller has chosen may still have the result of an earlier job. */
export function addingMove(id: string, job: JobRecord, stamp: Stamp, time: number | null, isNewId: boolean): Move {
  const move = waitingMove(id, job, stamp, time)
  return isNewId ? move : withWrites(move, [{ key: resultKey(id), value: null }])
}

/** The writes that take a job from a position other than a claim. */
export function leaving(position: string, { holds }: Terms): Move {
  const writes = [{ key: position, value: null }]
  if (holds !== undefined) return { writes: [...writes, { key: heldKey(holds), value: null }], wakes: holds }
  // The group may be waiting for the limits of this job.
  return { writes, wakes: groupOfLine(position) }
}

/** Makes a delayed job due. */
export function promotingMove(id: string, job: JobRecord, terms: Terms, stamp: Stamp): Move {
  const move = waitingMove(id, job, stamp, null, terms.holds !== undefined)
  return withWrites(move, leaving(job.position, terms).writes)
}

export function completingMove(id: string, job: JobRecord, stamp: Stamp): Move {
  if (job.everyMs) return nextRunMove(id, job, stamp)
  const ttl = job.rememberMs
  const write = ttl === 0 ? { key: jobKey(id), value: null } : { key: jobKey(id), value: emptyValue, ttl }
  return { writes: [write], priority: job.priority }
}

/** A repeating job goes on, and its run becomes a dead job of its own. `token` makes the id of that job unique. */
export function deadIdOf(id: string, job: JobRecord, token: number): string {
  return job.everyMs ? `${id}@${token}` : id
}

export function dyingMove(id: string, job: JobRecord, stamp: Stamp, token: number): Move {
  const deadId = deadIdOf(id, job, token)
  const dead = { ...job, position: deadKey(deadId), time: stamp.time, everyMs: undefined, plannedAt: undefined }
  const move = job.everyMs ? nextRunMove(id, job, stamp) : { writes: [], priority: job.priority }
  return withWrites(move, writesOf(deadId, dead, {}))
}

/** A repeating job whose run begins before its planned time keeps that time for the next run. */
export function aheadOfPlan(job: JobRecord): JobRecord {
  const { everyMs, plannedAt, time } = job
  return everyMs && plannedAt === time ? { ...job, plannedAt: Math.max(0, time - everyMs) } : job
}

/** The job as it was before its first attempt. */
export function withoutFailures(job: JobRecord): JobRecord {
  return { ...job, failures: 0, error: null, stack: undefined, losses: undefined, refusedBy: undefined }
}

export function withWrites(move: Move, writes: readonly KeyWrite[]): Move {
  return { ...move, writes: [...move.writes, ...writes] }
}

/** Runs that were missed are skipped. */
function nextRunMove(id: string, job: JobRecord, stamp: Stamp): Move {
  const { everyMs = 1, plannedAt = stamp.time } = job
  const next = plannedAt + everyMs * Math.max(1, Math.floor((stamp.time - plannedAt) / everyMs) + 1)
  return waitingMove(id, { ...withoutFailures(job), plannedAt: next }, stamp, next)
}

function writesOf(id: string, job: JobRecord, terms: Terms): KeyWrite[] {
  return [
    { key: job.position, value: encodeTerms(terms) },
    { key: jobKey(id), value: encodeJob(job) }
  ]
}

export function operationsOf({ writes, wakes, priority = 0 }: Move, stamp: Stamp): Operation[] {
  const operations: Operation[] = writes.map(({ key, value, ttl }) =>
    value === null ? op.delete(key) : op.put(key, value, { ttl })
  )
  if (wakes !== undefined) operations.push(wake(wakes, priority, stamp))
  return operations
}

/** Gives a group a ticket, unless it has one that is as urgent and not timed. It needs no read. */
export function wake(group: string, priority: number, stamp: Stamp): Step {
  const { value } = cmp(turnKey(group))
  const { from } = lanes.ticket
  const hasTicket = [value.gt(encodeText(from)), value.lt(encodeText(`${from}${rankPrefix(priority)}~`))]
  return when(hasTicket, [], [...issueTicket(group, priority, stamp), op.delete(restKey(group))])
}

/** Gives a group a ticket if it rests. Each end of one of its claims includes this or `wake`. */
export function wakeIfResting(group: string, priority: number, stamp: Stamp): Step {
  const isResting = cmp(turnKey(group)).value.gt(encodeText(restMark))
  return when([isResting], [...issueTicket(group, priority, stamp), op.delete(restKey(group))])
}

export function issueTicket(group: string, priority: number, { revision = 0, order }: Stamp): Operation[] {
  const ticket = lanes.ticket.from + rankOf(priority, { time: revision, order }) + group
  return [op.put(ticket, emptyValue), op.put(turnKey(group), encodeText(ticket))]
}

export function when(
  conditions: readonly Comparison<Uint8Array>[],
  operations: readonly Operation[],
  otherwise: readonly Operation[] = []
): Step {
  // oxlint-disable-next-line unicorn/no-thenable -- the first branch of a transaction
  return op.txn({ if: conditions, then: operations, else: otherwise })
}
