// Reads what the visits of groups depend on.
//
// A transaction reads many groups with one request, but it is an entry of the log, so it waits for the disks. That
// would slow down a worker with one slot, which reads one group for each job. A single group is therefore read with
// queries.
import type { Entry } from '../../client/results.ts'
import { op } from '../../client/txn/operations.ts'
import { hasCode } from '../format/error-text.ts'
import { decodeTerms, emptyValue, type GroupSettings } from '../format/job-record.ts'
import { heldKey, limitsKey, linePrefix, rateKey, runningPrefix, statusKey } from '../format/queue-keys.ts'
import { concurrencyMax } from '../queue-options.ts'
import { type Candidate, candidateOf, type JobTable } from '../store/job-table.ts'

/** A group at one revision. */
export interface GroupState {
  readonly group: string
  readonly revision: number
  /** Null if the group is closed. Its value is the key of the valid ticket, unless the group rests. */
  readonly status: Entry<Uint8Array> | null
  /** The first jobs of its line, in the order in which they start. Their terms have the limits that are in effect. */
  readonly line: readonly Candidate[]
  /** The line goes on behind these jobs. */
  readonly isCut: boolean
  readonly running: readonly Entry<null>[]
  /** The delayed retry that it waits for. */
  readonly holder: Entry<Uint8Array> | null
  readonly rate: Uint8Array | undefined
  readonly settings: GroupSettings
}

/**
 * The keys of a line are sorted by the clocks of the producers, which agree only roughly. An ordered group must not
 * depend on that, so this many of its first jobs are sorted again by their commits.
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
 * A group is left out if the history no longer has its revision.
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
    // A client of 0.2.1 removes a job without its `held/` key.
    return [{ ...state, holder: held ? await store.get(held.value, { atRevision: revision }) : null }]
  } catch (error) {
    if (hasCode(error, 'COMPACTED')) return []
    throw error
  }
}

/**
 * A job that was delayed keeps the place of its due time. The others share their places in the order of their commits.
 */
function inLineOrder(line: readonly Candidate[]): readonly Candidate[] {
  const isByCommit = ({ terms }: Candidate): boolean => terms.concurrency === 1 && terms.wasDelayed !== true
  const sorted = line.filter(isByCommit).toSorted((a, b) => b.priority - a.priority || a.modRevision - b.modRevision)
  return sorted.length < 2 ? line : line.map(job => (isByCommit(job) ? sorted.shift()! : job))
}
