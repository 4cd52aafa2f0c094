// The delayed jobs that have become due, and their promotion to the ready jobs or to the lines of their groups.
//
// A job competes with the others only once it is promoted, which writes its record again. Usually few are due, and the
// worker promotes them all before it chooses. But thousands may become due together, and other jobs must not wait
// until all of those are moved. Reading a key costs far less than moving a job, and the key says the group and the
// priority. So the worker reads all due keys, and promotes one batch in each round, beginning with the jobs that are
// needed first. The choice of jobs knows of the rest, and lets nothing overtake them.
import { encodeText } from '../../client/encoding.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { hasCode } from '../format/error-text.ts'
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

/** The name of a group; null for the jobs without one; undefined for those of 0.3.0, whose keys do not say. */
type LineName = string | null | undefined

interface DueJob extends Candidate {
  /** How many jobs of its line with the same priority and time come after it. */
  readonly tiesBehind: number
}

/** A worker considers this many jobs that are due together. Later ones wait until these are promoted. */
const readMax = 10_000
const batchMin = 128
/** A read of many due keys serves for this long. */
const freshMs = 250
/** That read also takes the jobs that become due while it is on its way. */
const readAheadMs = 1_000

/** What one worker knows of the due jobs that are not promoted yet. */
export class DueBacklog {
  readonly #context: WorkerContext
  /** In the order in which their jobs start. No line is empty. */
  #lines = new Map<LineName, DueJob[]>()
  /** The timed tickets that are due, the most urgent one first. */
  #tickets: Candidate[] = []
  /** The lines that have had a promotion, and have not run out of promoted jobs since. */
  readonly #supplied = new Set<LineName>()
  /**
   * The backlog has all jobs that were stored at `revision` and due at `time`, unless they are due after `knownUntil`.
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

  /** Call it when the next job of a line is one of this backlog. */
  noteAwaited(line: string | null): void {
    this.#supplied.delete(line)
  }

  /** Takes the due entries from the front, or reads them if the front, with `limit` entries of a section, lacks some. */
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

  /** First the jobs that may be needed for the free slots, by priority. Lines of one priority get a job in turn. */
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
 * Jobs with the same due time are ranked backwards from the last one, so that any worker gives the rest of them higher
 * ranks in a later round. If one millisecond has too few ranks, the first ones borrow from those before it.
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

/** Makes a timed ticket an ordinary one, unless another worker or a wake was faster. */
function ticketPromotion({ id: group, key, modRevision, terms }: Candidate, stamp: Stamp): Step {
  const isValid = cmp(statusKey(group)).value.eq(encodeText(key))
  const operations = [op.delete(key), when([isValid], issueTicket(group, terms.priority ?? 0, stamp))]
  return when([cmp(key).modRevision.eq(modRevision)], operations)
}
