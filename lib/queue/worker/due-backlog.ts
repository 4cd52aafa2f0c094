// Keeps track of the delayed jobs that have become due, and promotes them.
//
// Delayed jobs are sorted by their due time alone. To promote one means to move it to where it is sorted by priority:
// into the line of its group, or among the ready jobs if it has no group. In this file, the jobs without a group count
// as one more line.
//
// A worker can claim such a job only after its promotion, which writes its record again. Usually few are due, and the
// worker promotes them all before it chooses. But thousands may become due together, and other jobs must not wait until
// all of those are moved. Reading a job's position costs far less than moving the job, and shows its group and
// priority. So the worker reads all due positions, and promotes one batch in each round, beginning with the jobs that
// are needed first. `round.ts` takes the remaining ones into account, so that no less urgent job overtakes them.

import { hasCode } from '../../base/errors.ts'
import { encodeText } from '../../client/encoding.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { issueTicket, wakeKeys } from '../format/group-tickets.ts'
import { dyingMove, leaving, type Move, promotingMove, withWrites } from '../format/job-moves.ts'
import { isMalformed, type JobRecord, recordOf } from '../format/job-record.ts'
import {
  dueTimeOf,
  frontPriority,
  jobKey,
  type QueueSection,
  ranksPerMs,
  type Stamp,
  sections,
  statusKey
} from '../format/queue-keys.ts'
import { type Step, when } from '../format/steps.ts'
import { type Candidate, candidateOf } from '../store/job-table.ts'
import { priorityOf } from './group-visit.ts'
import { noJob } from './next-jobs.ts'
import type { QueueFront } from './queue-front.ts'
import type { WorkerContext } from './worker-context.ts'

/**
 * The name of a group, or null for the jobs without one. It is undefined for jobs that 0.3.0 has written, because their
 * positions do not name the group.
 */
type LineName = string | null | undefined

interface DueJob extends Candidate {
  /** How many jobs of its line with the same priority and time come after it. */
  readonly tiesBehind: number
}

/** A worker considers this many jobs that are due together. Later ones wait until these are promoted. */
const readMax = 10_000
const batchMin = 128
/** After a read of many due keys, the worker uses the result for this long before it reads them again. */
const freshMs = 250
/** That read extends this far into the future, to include the jobs that become due before its answer arrives. */
const readAheadMs = 1_000

/** What one worker knows of the due jobs that are not promoted yet. */
export class DueBacklog {
  readonly #context: WorkerContext
  /** The due jobs of each line, in the order in which they start. A line without any has no entry. */
  #lines = new Map<LineName, DueJob[]>()
  /** The timed tickets that are due, the most urgent one first. */
  #tickets: Candidate[] = []
  /** The lines that still have promoted jobs from an earlier batch. The next batch prefers the other lines. */
  readonly #supplied = new Set<LineName>()
  /**
   * Describes the last read. It has found every job that was stored at `revision` and due at `time`. If it stopped at
   * `readMax` jobs, those that are due after `knownUntil` are missing.
   */
  #read = { revision: 0, time: 0, knownUntil: Infinity }
  #freshUntil = 0

  constructor(context: WorkerContext) {
    this.#context = context
  }

  get isEmpty(): boolean {
    return this.#lines.size === 0 && this.#tickets.length === 0
  }

  /** The highest priority of a due ticket that is not promoted yet; `noJob` if there is none. */
  get ticketPriority(): number {
    return this.#tickets.length === 0 ? noJob : priorityOf(this.#tickets[0]!)
  }

  /** The groups that have a job here. */
  get groups(): string[] {
    return [...this.#lines.keys()].filter(name => typeof name === 'string')
  }

  firstOf(line: string | null): Candidate | undefined {
    return this.#lines.get(line)?.[0]
  }

  /** Whether a job of the same group, which is not in this backlog, may have become due before this one. */
  mayFollowUnseen({ time, modRevision }: Candidate): boolean {
    const read = this.#read
    const unknownFrom = Math.min(read.knownUntil, this.#lines.get(undefined)?.[0]!.time ?? Infinity)
    return (!this.isEmpty && time > unknownFrom) || (modRevision > read.revision && time > read.time)
  }

  /** Notes that a line has run out of promoted jobs, so that the next batch prefers it. */
  noteAwaited(line: string | null): void {
    this.#supplied.delete(line)
  }

  /**
   * Updates the backlog from the front of the queue, which was read with `limit` entries for each section. If all those
   * entries are due, there may be more, and this method reads them.
   */
  async update(
    front: QueueFront,
    limit: number,
    isLeft: (entry: Candidate) => boolean,
    signal: AbortSignal
  ): Promise<void> {
    const { jobs } = this.#context
    const dueIn = (section: QueueSection): Candidate[] =>
      front.entries.filter(each => each.section === section && each.time <= jobs.now())
    let [scheduled, tickets] = [dueIn('scheduled'), dueIn('timedTicket')]
    const isCut = scheduled.length >= limit || tickets.length >= limit
    if (isCut && !this.isEmpty && jobs.env.now() < this.#freshUntil) return
    if (isCut)
      [scheduled, tickets] = await Promise.all([
        this.#readSection('scheduled', signal),
        this.#readSection('timedTicket', signal)
      ])
    this.#freshUntil = isCut ? jobs.env.now() + freshMs : 0
    const time = jobs.now()
    const isReady = (entry: Candidate): boolean => entry.time <= time && !isLeft(entry)
    this.#read = { revision: front.revision, time, knownUntil: scheduled[readMax - 1]?.time ?? Infinity }
    this.#lines = linesOf(scheduled.filter(isReady))
    this.#tickets = tickets.filter(isReady).toSorted((a, b) => priorityOf(b) - priorityOf(a))
    if (this.isEmpty) this.#supplied.clear()
  }

  /** Promotes the next batch, which is enough for `slots`. */
  async promote(slots: number): Promise<void> {
    const { jobs } = this.#context
    const size = Math.max(batchMin, slots)
    const tickets = jobs.inTransactions(this.#tickets.splice(0, size), () => ({ keys: 5 }), size)
    try {
      await Promise.all([
        this.#promoteJobs(this.#takeBatch(size, slots)),
        ...tickets.map(batch =>
          this.#unlessRefused(batch, jobs.commit(batch.map(each => ticketPromotion(each, jobs.stamp()))))
        )
      ])
    } catch (error) {
      this.#freshUntil = 0
      throw error
    }
  }

  async #readSection(section: 'scheduled' | 'timedTicket', signal: AbortSignal): Promise<Candidate[]> {
    const { jobs } = this.#context
    const { from } = sections[section]
    const to = from + dueTimeOf({ time: jobs.now() + readAheadMs, order: 0 })
    return (await jobs.store.range({ from, to, limit: readMax, signal }).toArray()).map(candidateOf)
  }

  /**
   * Removes the next batch from the backlog. Jobs that could fill one of the free slots come first, by priority. At
   * equal priority, the batch takes the first job of every line, then the second one, and so on.
   */
  #takeBatch(size: number, slots: number): DueJob[] {
    const all = [...this.#lines].flatMap(([name, line]) => {
      const needed = this.#supplied.has(name) ? 0 : slots
      return line.slice(0, size).map((job, at) => ({ name, at, priority: at < needed ? priorityOf(job) : noJob }))
    })
    const counts = new Map<LineName, number>()
    for (const { name } of all.toSorted((a, b) => b.priority - a.priority || a.at - b.at).slice(0, size))
      counts.set(name, (counts.get(name) ?? 0) + 1)
    return [...counts].flatMap(([name, count]) => {
      const line = this.#lines.get(name)!
      if (count === line.length) this.#lines.delete(name)
      this.#supplied.add(name)
      return line.splice(0, count)
    })
  }

  async #promoteJobs(due: readonly DueJob[]): Promise<void> {
    const { jobs } = this.#context
    const promotions = await Promise.all(
      due.map(async job => {
        const record = recordOf(await jobs.store.get(jobKey(job.id)))
        const move = jobPromotion(job, record, jobs.stamp())
        return { job, move, condition: cmp(job.key).modRevision.eq(job.modRevision), bytes: record?.data.length ?? 0 }
      })
    )
    const batches = jobs.inTransactions(promotions, ({ bytes }) => ({ keys: 6 + wakeKeys, bytes }), batchMin)
    await Promise.all(
      batches.map(batch =>
        this.#unlessRefused(
          batch.map(({ job }) => job),
          jobs.commitMoves(batch)
        )
      )
    )
  }

  async #unlessRefused(entries: readonly Candidate[], commit: Promise<unknown>): Promise<void> {
    try {
      await commit
    } catch (error) {
      if (!hasCode(error, 'QUOTA_EXCEEDED')) throw error
      this.#context.skip(entries, error)
    }
  }
}

function linesOf(due: readonly Candidate[]): Map<LineName, DueJob[]> {
  const rankOfJob = (job: Candidate): number => (job.terms.holds === undefined ? priorityOf(job) : frontPriority)
  const inOrder = due.toSorted(
    (a, b) => rankOfJob(b) - rankOfJob(a) || a.time - b.time || a.modRevision - b.modRevision
  )
  const byName = new Map<LineName, DueJob[]>()
  for (const job of inOrder.toReversed()) {
    const { group, holds, priority } = job.terms
    const name = group ?? holds ?? (priority === undefined ? undefined : null)
    const line = byName.get(name) ?? byName.set(name, []).get(name)!
    const next = line.at(-1)
    line.push({
      ...job,
      tiesBehind: next?.time === job.time && rankOfJob(next) === rankOfJob(job) ? next.tiesBehind + 1 : 0
    })
  }
  return new Map(
    Array.from(byName, ([name, line]) => [name, line.toReversed()] as const).toSorted(
      ([, a], [, b]) => a[0]!.time - b[0]!.time
    )
  )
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
