// Reads the state of groups, from which `group-visit.ts` decides which of their jobs may start.
//
// A transaction reads many groups with one request, but it is an entry of the log, so it waits for the disks. That
// would slow down a worker with one slot, which reads one group for each job. A single group is therefore read with
// queries.

import { hasCode } from '../../base/errors/errors.ts'
import type { Entry } from '../../client/results.ts'
import { op } from '../../client/txn/operations.ts'
import { decodeTerms, emptyValue, type GroupSettings } from '../format/job-record.ts'
import { heldKey, limitsKey, linePrefix, rateKey, runningPrefix, statusKey } from '../format/queue-keys.ts'
import { concurrencyMax } from '../queue-options.ts'
import { type Candidate, candidateOf, type JobTable } from '../store/job-table.ts'

/** A group at one revision. */
export interface GroupState {
  readonly group: string
  readonly revision: number
  /**
   * The status key of the group, which names its valid ticket or marks it as resting (see `group-tickets.ts`). It is
   * null if no job is in the group's line.
   */
  readonly status: Entry<Uint8Array> | null
  /** The first jobs of its line, in the order in which they start. Their terms have the limits that are in effect. */
  readonly line: readonly Candidate[]
  /** Whether the line has more jobs than were read. */
  readonly isCut: boolean
  readonly running: readonly Entry<null>[]
  /** The position of the failed job for whose retry this ordered group waits; null if there is none. */
  readonly holder: Entry<Uint8Array> | null
  readonly rate: Uint8Array | undefined
  readonly settings: GroupSettings
}

/**
 * The keys of a line contain the time at which each job was added, and two producers can disagree slightly about the
 * time. A job could therefore stand before one that was added earlier. To keep the order of an ordered group, the
 * worker reads this many of its first jobs, and sorts them by the revisions at which they were committed.
 */
export const lineWindow = 64

type Answer = readonly [
  line: { readonly entries: readonly Entry<Uint8Array>[]; readonly more: boolean },
  running: { readonly entries: readonly Entry<null>[] },
  ...keys: (Entry<Uint8Array> | null)[]
]
const keysOfGroup = [statusKey, heldKey, rateKey, limitsKey]
const readsPerGroup = 6

/**
 * Reads these groups. The result omits a group if the history was compacted while the group was being read.
 * @param depth - How many jobs of each line are read.
 */
export async function readGroups(jobs: JobTable, groups: readonly string[], depth: number): Promise<GroupState[]> {
  const batches = jobs.inTransactions(groups, () => ({ keys: readsPerGroup + 2 }))
  return (await Promise.all(batches.map(batch => readTogether(jobs, batch, depth)))).flat()
}

/** The terms of a job, with the limits that an operator has set for its group in place of its own. */
export function underSettings(job: Candidate, settings: GroupSettings): Candidate {
  const { isPaused: _, ...limits } = settings
  return Object.keys(limits).length === 0 ? job : { ...job, terms: { ...job.terms, ...limits } }
}

async function readTogether(jobs: JobTable, groups: readonly string[], depth: number): Promise<GroupState[]> {
  if (groups.length === 1) return await readAlone(jobs, groups[0]!, depth)
  const reads = groups.flatMap(group => [
    op.getRange({ prefix: linePrefix(group), limit: depth }),
    op.getRange({ prefix: runningPrefix(group), limit: concurrencyMax, keysOnly: true }),
    ...keysOfGroup.map(keyOf => op.get(keyOf(group)))
  ])
  try {
    const { responses, revision } = await jobs.store
      .txn()
      .then(...reads)
      .commit()
    const answerAt = (at: number): Answer =>
      responses.slice(at * readsPerGroup, (at + 1) * readsPerGroup) as unknown as Answer
    return (await Promise.all(groups.map((group, at) => stateOf(jobs, group, revision, answerAt(at))))).flat()
  } catch (error) {
    // Groups with many active jobs can exceed what one transaction may read.
    if (!hasCode(error, 'TOO_LARGE')) throw error
    return (await Promise.all(groups.map(group => readAlone(jobs, group, depth)))).flat()
  }
}

/** Reads at the latest revision that the client has seen, which is not older than the tickets that it has read. */
async function readAlone(jobs: JobTable, group: string, depth: number): Promise<GroupState[]> {
  const { store, session } = jobs
  const at = { atRevision: session.context.seenRevision, consistency: 'session' } as const
  const keys = keysOfGroup.map(keyOf => keyOf(group))
  try {
    const [{ entries, cursor }, running, others] = await Promise.all([
      store.page({ prefix: linePrefix(group), limit: depth, ...at }),
      store.page({ prefix: runningPrefix(group), limit: concurrencyMax, keysOnly: true, ...at }),
      store.getMany(keys, at)
    ])
    return await stateOf(jobs, group, at.atRevision, [{ entries, more: cursor !== null }, running, ...others])
  } catch (error) {
    if (hasCode(error, 'COMPACTED')) return []
    throw error
  }
}

async function stateOf({ store }: JobTable, group: string, revision: number, answer: Answer): Promise<GroupState[]> {
  const [waiting, { entries: running }, status = null, held, rate, limits] = answer
  const settings = decodeTerms(limits?.value ?? emptyValue)
  const line = inLineOrder(waiting.entries.map(entry => underSettings(candidateOf(entry), settings)))
  const state = { group, revision, status, line, isCut: waiting.more, running, rate: rate?.value, settings }
  try {
    // A visit compares the revision of the job behind `held/`, and stored data can have that key without its job.
    return [{ ...state, holder: held ? await store.get(held.value, { atRevision: revision }) : null }]
  } catch (error) {
    if (hasCode(error, 'COMPACTED')) return []
    throw error
  }
}

/**
 * Sorts the jobs of an ordered group by priority, and then by the revision of their commit. A job that was delayed
 * stays before all that were due later, because its revision is only that of its promotion.
 */
function inLineOrder(line: readonly Candidate[]): readonly Candidate[] {
  const isByCommit = ({ terms }: Candidate): boolean => terms.concurrency === 1 && terms.wasDelayed !== true
  const sorted = line.filter(isByCommit).toSorted((a, b) => b.priority - a.priority || a.modRevision - b.modRevision)
  if (sorted.length < 2) return line
  const byTime = line.filter(job => !isByCommit(job))
  const merged: Candidate[] = []
  for (const job of sorted) {
    while (byTime.length > 0 && byTime[0]!.key < job.key) merged.push(byTime.shift()!)
    merged.push(job)
  }
  return [...merged, ...byTime]
}
