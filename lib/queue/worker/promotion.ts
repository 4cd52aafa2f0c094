// Reads and promotes the delayed jobs and timed tickets that are due. `due-backlog.ts` decides in which order.
import { hasCode } from '../../base/errors/errors.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { encodeText } from '../../client/values/encoding.ts'
import { issueTicket, wakeKeys } from '../format/group-tickets.ts'
import { dyingMove, leaving, type Move, promotingMove, withWrites } from '../format/job-moves.ts'
import { isMalformed, type JobRecord, recordOf } from '../format/job-record.ts'
import {
  dueTimeOf,
  jobKey,
  type QueueSection,
  ranksPerMs,
  type Stamp,
  sections,
  statusKey
} from '../format/queue-keys.ts'
import { type Step, when } from '../format/steps.ts'
import { type Candidate, candidateOf, type JobTable } from '../store/job-table.ts'
import { type DelayedEntries, type DueJob, dueJobsMax, type PromotionBatch, promotionsPerBatch } from './due-backlog.ts'
import type { WorkerContext } from './worker-context.ts'

/** The read extends this far into the future, to include the jobs that become due before its answer arrives. */
const readAheadMs = 1_000

export async function readDelayedEntries(jobs: JobTable, signal: AbortSignal): Promise<DelayedEntries> {
  const read = async (section: QueueSection): Promise<Candidate[]> => {
    const { from } = sections[section]
    const to = from + dueTimeOf({ time: jobs.now() + readAheadMs, order: 0 })
    return (await jobs.store.range({ from, to, limit: dueJobsMax, signal }).toArray()).map(candidateOf)
  }
  const [scheduled, tickets] = await Promise.all([read('scheduled'), read('timedTicket')])
  return { jobs: scheduled, tickets }
}

export async function promoteBatch(context: WorkerContext, { jobs, tickets }: PromotionBatch): Promise<void> {
  await Promise.all([promoteJobs(context, jobs), promoteTickets(context, tickets)])
}

async function promoteJobs(context: WorkerContext, due: readonly DueJob[]): Promise<void> {
  const { jobs } = context
  const promotions = await Promise.all(
    due.map(async job => {
      const record = recordOf(await jobs.store.get(jobKey(job.id)))
      const move = jobPromotion(job, record, jobs.stamp())
      return { ...job, move, condition: cmp(job.key).modRevision.eq(job.modRevision), bytes: record?.data.length ?? 0 }
    })
  )
  const batches = jobs.inTransactions(promotions, ({ bytes }) => ({ keys: 6 + wakeKeys, bytes }), promotionsPerBatch)
  await Promise.all(batches.map(batch => commitWhatFits(context, batch, part => jobs.commitMoves(part))))
}

async function promoteTickets(context: WorkerContext, due: readonly Candidate[]): Promise<void> {
  const { jobs } = context
  const commit = (part: readonly Candidate[]) => jobs.commit(part.map(ticket => ticketPromotion(ticket, jobs.stamp())))
  const batches = jobs.inTransactions(due, () => ({ keys: 5 }), promotionsPerBatch)
  await Promise.all(batches.map(batch => commitWhatFits(context, batch, commit)))
}

/** If a quota refuses the batch, its entries are committed one by one, so that only those wait that need the room. */
async function commitWhatFits<Entry extends Candidate>(
  context: WorkerContext,
  batch: readonly Entry[],
  commit: (part: readonly Entry[]) => Promise<unknown>
): Promise<void> {
  try {
    await commit(batch)
  } catch (error) {
    if (!hasCode(error, 'QUOTA_EXCEEDED')) throw error
    if (batch.length === 1) context.skip(batch, error)
    else await Promise.all(batch.map(entry => commitWhatFits(context, [entry], commit)))
  }
}

/**
 * Computes the writes that promote a job. Jobs with the same due time must keep their order, even if different workers
 * promote them in different batches. A worker cannot see how many of them were promoted before, but it sees how many
 * follow. So it counts backwards: the last job gets the last rank of that millisecond. If there are more jobs than a
 * millisecond has ranks, the first ones get ranks of earlier milliseconds.
 */
function jobPromotion({ id, key, time, terms, tiesBehind }: DueJob, record: JobRecord | null, stamp: Stamp): Move {
  if (record === null) return leaving(key, terms)
  if (isMalformed(record)) return withWrites(leaving(key, terms), dyingMove(id, record, stamp, 0).writes)
  const place = {
    time: Math.max(0, time - Math.floor(tiesBehind / ranksPerMs)),
    order: ranksPerMs - 1 - (tiesBehind % ranksPerMs)
  }
  return promotingMove(id, { ...record, position: key, time }, terms, { stamp: place, wasDelayed: true })
}

/** Replaces a timed ticket by an ordinary one. If the group has got another ticket meanwhile, it only deletes it. */
function ticketPromotion({ id: group, key, modRevision, terms }: Candidate, stamp: Stamp): Step {
  const isValid = cmp(statusKey(group)).value.eq(encodeText(key))
  const operations = [op.delete(key), when([isValid], issueTicket(group, terms.priority ?? 0, stamp))]
  return when([cmp(key).modRevision.eq(modRevision)], operations)
}
