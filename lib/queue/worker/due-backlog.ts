// Keeps track of the delayed jobs that have become due, and decides which of them `promotion.ts` promotes next.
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

import { frontPriority } from '../format/queue-keys.ts'
import type { Candidate } from '../store/job-table.ts'
import { priorityOf } from './group-visit.ts'
import { noJob } from './next-jobs.ts'

/**
 * The name of a group, or null for the jobs without one. It is undefined for jobs that 0.3.0 has written, because their
 * positions do not name the group.
 */
type LineName = string | null | undefined

export interface DueJob extends Candidate {
  /** How many jobs of its line with the same priority and time come after it. */
  readonly tiesBehind: number
}

/** Entries of the two sections whose keys must be promoted, in the order of their times. */
export interface DelayedEntries {
  readonly jobs: readonly Candidate[]
  readonly tickets: readonly Candidate[]
}

export interface PromotionBatch extends DelayedEntries {
  readonly jobs: readonly DueJob[]
}

/** What one worker knows of the due jobs that are not promoted yet. */
export interface DueBacklog {
  /** The due jobs of each line, in the order in which they start. A line without any has no entry. */
  readonly lines: ReadonlyMap<LineName, readonly DueJob[]>
  /** The timed tickets that are due, the most urgent one first. */
  readonly tickets: readonly Candidate[]
  /** The lines that still have promoted jobs from an earlier batch. The next batch prefers the other lines. */
  readonly supplied: ReadonlySet<LineName>
  /** The last read has found the jobs that were stored at `revision` and due at `time`. */
  readonly read: { readonly revision: number; readonly time: number }
  /** If that read has stopped at `dueJobsMax` jobs, those that are due after this time are missing. */
  readonly knownUntil: number
}

/** A worker considers this many jobs that are due together. Later ones wait until these are promoted. */
export const dueJobsMax = 10_000
export const promotionsPerBatch = 128

export const noBacklog: DueBacklog = {
  lines: new Map(),
  tickets: [],
  supplied: new Set(),
  read: { revision: 0, time: 0 },
  knownUntil: Infinity
}

export function needsPromotion({ lines, tickets }: DueBacklog): boolean {
  return lines.size > 0 || tickets.length > 0
}

/** Replaces the jobs and tickets of the backlog by those that a read has found. */
export function refreshBacklog(
  backlog: DueBacklog,
  { jobs, tickets }: DelayedEntries,
  read: DueBacklog['read'],
  isLeft: (entry: Candidate) => boolean
): DueBacklog {
  const isReady = (entry: Candidate): boolean => entry.time <= read.time && !isLeft(entry)
  const lines = linesOf(jobs.filter(isReady))
  return {
    lines,
    tickets: tickets.filter(isReady).toSorted((a, b) => priorityOf(b) - priorityOf(a)),
    supplied: new Set([...backlog.supplied].filter(name => lines.has(name))),
    read,
    // If the worker leaves all those jobs to others, no promotion of its own would end the wait for the missing ones.
    knownUntil: lines.size > 0 && jobs.length === dueJobsMax ? jobs.at(-1)!.time : Infinity
  }
}

/** Whether a job of the same group, which is not in the backlog, may have become due before this one. */
export function mayFollowUnseen({ lines, read, knownUntil }: DueBacklog, { time, modRevision }: Candidate): boolean {
  const unknownFrom = Math.min(knownUntil, lines.get(undefined)?.[0]!.time ?? Infinity)
  return time > unknownFrom || (modRevision > read.revision && time > read.time)
}

/** Notes that these lines have run out of promoted jobs, so that the next batch prefers them. */
export function withAwaitedLines(backlog: DueBacklog, awaited: ReadonlySet<LineName>): DueBacklog {
  return { ...backlog, supplied: new Set([...backlog.supplied].filter(name => !awaited.has(name))) }
}

/**
 * Takes the next batch out of the backlog. Jobs that could fill one of the free slots come first, by priority. At equal
 * priority, the batch takes the first job of every line, then the second one, and so on.
 */
export function takePromotionBatch(backlog: DueBacklog, slots: number): { batch: PromotionBatch; rest: DueBacklog } {
  const size = Math.max(promotionsPerBatch, slots)
  const ranked = [...backlog.lines].flatMap(([name, line]) => {
    const needed = backlog.supplied.has(name) ? 0 : slots
    return line.slice(0, size).map((job, at) => ({ name, at, priority: at < needed ? priorityOf(job) : noJob }))
  })
  const counts = new Map<LineName, number>()
  for (const { name } of ranked.toSorted((a, b) => b.priority - a.priority || a.at - b.at).slice(0, size))
    counts.set(name, (counts.get(name) ?? 0) + 1)
  const jobs = [...counts].flatMap(([name, count]) => backlog.lines.get(name)!.slice(0, count))
  const lines = Array.from(backlog.lines, ([name, line]) => [name, line.slice(counts.get(name))] as const)
  return {
    batch: { jobs, tickets: backlog.tickets.slice(0, size) },
    rest: {
      ...backlog,
      lines: new Map(lines.filter(([, line]) => line.length > 0)),
      tickets: backlog.tickets.slice(size),
      supplied: new Set([...backlog.supplied, ...counts.keys()])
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
