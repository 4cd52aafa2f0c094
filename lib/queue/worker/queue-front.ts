// Reads the front of a queue: the first jobs or tickets of each section of its `due` keys (see `queue-keys.ts`).

import type { CallOptions } from '../../client/options.ts'
import { duePrefix, isDue, pausedKey, type QueueSection, sectionOf, sections } from '../format/queue-keys.ts'
import { type Candidate, candidateOf, type JobTable } from '../store/job-table.ts'
import { noJob } from './next-jobs.ts'

export interface FrontEntry extends Candidate {
  readonly section: QueueSection
}

export interface QueueFront {
  /** The revision of the earliest read. A watch that begins after it misses no later entry. */
  readonly revision: number
  /** Includes entries that are not due yet. It is empty while the queue is paused. */
  readonly entries: readonly FrontEntry[]
}

/** The part of a front that a worker can act on. */
export interface DueFront {
  /** The entries that are due, and that the worker does not leave to others. */
  readonly due: readonly FrontEntry[]
  /** The highest priority of a due job without a group that stands behind the front; `noJob` if there is none. */
  readonly beyondJobs: number
  /** The highest priority of a ticket that stands behind the front; `noJob` if there is none. */
  readonly beyondTickets: number
}

/**
 * Reads the first `limit` entries of each section. One range is enough if all sections together have fewer. Otherwise
 * the sections behind its end take a second round trip.
 * @param crowded - The sections that probably have entries. Another range begins behind each, in the first round trip.
 */
export async function readQueueFront(
  { store }: JobTable,
  limit: number,
  options: CallOptions,
  crowded: readonly QueueSection[] = []
): Promise<QueueFront> {
  const read = async (bounds: { from: string; to: string }, most: number) => {
    const range = store.range({ ...bounds, limit: most, ...options })
    const found = await range.toArray()
    const revision = range.revision!
    const entries: FrontEntry[] = []
    for (const entry of found) {
      const section = sectionOf(entry.key)
      if (section !== undefined) entries.push(Object.assign(candidateOf(entry), { section }))
    }
    return { found, revision, entries }
  }
  const ends = [...new Set([...crowded.map(name => sections[name].to), sections.timed.to])].toSorted()
  const parts = await Promise.all(ends.map((to, at) => read({ from: ends[at - 1] ?? duePrefix, to }, limit)))
  const revision = Math.min(...parts.map(part => part.revision))
  if (parts[0]!.found.some(({ key }) => key === pausedKey)) return { revision, entries: [] }
  const completed = parts.map(async ({ found, entries }, at) => {
    if (found.length < limit) return entries
    const last = found.at(-1)!.key
    const rest = Object.entries(sections).flatMap(([name, { from, to }]) => {
      const missing = limit - entries.filter(({ section }) => section === name).length
      if (to <= last || to > ends[at]! || missing === 0) return []
      return read({ from: from > last ? from : `${last}\0`, to }, missing)
    })
    return [...entries, ...(await Promise.all(rest)).flatMap(each => each.entries)]
  })
  return { revision, entries: (await Promise.all(completed)).flat() }
}

/** Sorts out a front that was read with `limit` entries for each section. `time` is in Unix milliseconds. */
export function dueFrontOf(
  { entries }: QueueFront,
  limit: number,
  time: number,
  isLeft: (entry: Candidate) => boolean
): DueFront {
  const allDue = entries.filter(entry => isDue(entry, time))
  const beyond = (name: QueueSection): number => {
    const found = allDue.filter(({ section }) => section === name)
    // No round would shorten a section of which the worker leaves all entries, so no slot must wait for its end.
    return found.length < limit || found.every(isLeft) ? noJob : found.at(-1)!.priority
  }
  return {
    due: allDue.filter(entry => !isLeft(entry)),
    beyondJobs: Math.max(beyond('ready'), beyond('timed')),
    beyondTickets: beyond('ticket')
  }
}

/** Whether the entry is a job that needs neither a promotion nor a visit to a group. */
export function isClaimable({ section }: FrontEntry): boolean {
  return section === 'ready' || section === 'timed'
}
