// Reads the first entries of each lane of a queue, and orders those that a worker can start.
import type { CallOptions } from '../../client/options.ts'
import type { Entry } from '../../client/results.ts'
import { decodeTerms } from '../format/job-record.ts'
import { duePrefix, laneOf, lanes, parseWaiting, pausedKey, type QueueLane } from '../format/queue-keys.ts'
import type { Candidate, JobTable } from '../store/job-table.ts'

export interface HeadEntry extends Candidate {
  readonly lane: QueueLane
  /** The revision at which it was read. */
  readonly revision: number
}

export interface QueueHead {
  /** No entry was read before this revision. */
  readonly revision: number
  /** Due or not. None while the queue is paused. */
  readonly entries: readonly HeadEntry[]
}

/** Reads at least the first `limit` entries of each lane. That takes one read unless the queue has so many in all. */
export async function readQueueHead({ store }: JobTable, limit: number, options: CallOptions): Promise<QueueHead> {
  const read = async (bounds: { from: string; to: string }, most: number) => {
    const range = store.range({ ...bounds, limit: most, ...options })
    const found = await range.toArray()
    const revision = range.revision!
    const entries = found.flatMap(entry => {
      const lane = laneOf(entry.key)
      return lane === undefined ? [] : { ...candidateOf(entry), lane, revision }
    })
    return { found, revision, entries }
  }
  const { found, revision, entries } = await read({ from: duePrefix, to: lanes.timed.to }, limit)
  if (found.some(({ key }) => key === pausedKey)) return { revision, entries: [] }
  if (found.length < limit) return { revision, entries }
  const last = found.at(-1)!.key
  const rest = Object.entries(lanes).flatMap(([name, { from, to }]) => {
    const missing = limit - entries.filter(({ lane }) => lane === name).length
    return to <= last || missing === 0 ? [] : read({ from: from > last ? from : `${last}\0`, to }, missing)
  })
  return { revision, entries: [...entries, ...(await Promise.all(rest)).flatMap(each => each.entries)] }
}

export function candidateOf({ key, modRevision, value }: Entry<Uint8Array>): Candidate {
  return { key, modRevision, terms: decodeTerms(value), ...parseWaiting(key) }
}

/**
 * Orders due jobs and tickets by priority. Within one priority, jobs are in the order of their times, and alternate
 * with tickets, so that neither a group nor the jobs without one wait for the whole backlog of the other.
 *
 * @param now - Unix milliseconds.
 * @param ticketsFirst - Chosen at random, since a worker may have room for only one entry.
 */
export function inStartOrder(due: readonly HeadEntry[], now: number, ticketsFirst: boolean): HeadEntry[] {
  const byTime = (a: HeadEntry, b: HeadEntry): number =>
    b.priority - a.priority || Math.min(a.time, now) - Math.min(b.time, now)
  const numbered = (entries: readonly HeadEntry[], offset: number) => {
    let first = 0
    return entries.map((entry, at) => {
      if (entry.priority !== entries[first]!.priority) first = at
      return { entry, turn: at - first + offset }
    })
  }
  const jobs = due.filter(({ lane }) => lane !== 'ticket').toSorted(byTime)
  const tickets = due.filter(({ lane }) => lane === 'ticket')
  if (tickets.length === 0) return jobs
  return [...numbered(jobs, 0), ...numbered(tickets, ticketsFirst ? -0.5 : 0.5)]
    .toSorted((a, b) => b.entry.priority - a.entry.priority || a.turn - b.turn)
    .map(({ entry }) => entry)
}
