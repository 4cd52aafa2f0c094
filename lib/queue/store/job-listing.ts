// Reads the jobs of a queue by their state: pages, counts, and the age of the oldest one.
import type { CallOptions } from '../../client/options.ts'
import type { Entry } from '../../client/results.ts'
import type { JobCounts, JobState } from '../format/job-record.ts'
import {
  dueTimeOf,
  idOfPosition,
  isClaimKey,
  isDue,
  lanes,
  lines,
  parseWaiting,
  pausedKey,
  rankPrefix,
  sortOffsetOf
} from '../format/queue-keys.ts'
import type { JobTable } from './job-table.ts'

/** The result of `stats`: the number of jobs in each state, and more for monitoring. */
export interface QueueStats extends JobCounts {
  /** For how many milliseconds the oldest waiting job has been due; 0 if no job waits. */
  readonly oldestWaitingMs: number
  /** Whether `pause` is in effect. */
  readonly paused: boolean
}

interface KeyRange {
  readonly from: string
  readonly to: string
}

/** The options of reads at one revision. */
type Snapshot = CallOptions & { readonly atRevision?: number }

export const jobStates: readonly JobState[] = ['waiting', 'delayed', 'active', 'dead']
const scanPage = 64

/** The positions of the jobs in a state, in the order of their keys. @param now - Unix milliseconds. */
function rangesOf(state: JobState, now: number): KeyRange[] {
  const later = dueTimeOf({ time: now + 1, order: 0 })
  const [scheduled, timed] = [lanes.scheduled.from + later, `due/${later}`]
  const below = (name: string): KeyRange => ({ from: `${name}/`, to: `${name}0` })
  if (state === 'waiting') return [{ ...lanes.scheduled, to: scheduled }, { ...lanes.ready, to: timed }, lines]
  if (state === 'active') return [below('active'), below('running')]
  if (state === 'dead') return [below('dead')]
  return [
    { ...lanes.scheduled, from: scheduled },
    { ...lanes.timed, from: timed }
  ]
}

/** @param now - Unix milliseconds. */
export function stateAt(position: string, now: number): JobState {
  if (position.startsWith('dead/')) return 'dead'
  if (isClaimKey(position)) return 'active'
  return isDue(parseWaiting(position), now) ? 'waiting' : 'delayed'
}

/** Whether the queue is paused, and the options to read more at the same revision. */
export async function readPauseState({ store }: JobTable, options: CallOptions) {
  const { revision, entry } = await store.read(pausedKey, options)
  // A store that was never written has the revision 0, which no read can name.
  const snapshot: Snapshot = revision === 0 ? options : { ...options, atRevision: revision }
  return { snapshot, revision, paused: entry !== null }
}

/** The first positions of a state whose keys are above `after`. */
export async function readPositions(
  jobs: JobTable,
  state: JobState,
  after: string,
  limit: number,
  options: Snapshot
): Promise<Entry<Uint8Array>[]> {
  let found: Entry<Uint8Array>[] = []
  for (const { from, to } of rangesOf(state, jobs.now())) {
    if (to <= after || found.length === limit) continue
    const rest = { from: from > after ? from : `${after}\0`, to, limit: limit - found.length }
    found = [...found, ...(await jobs.store.range({ ...rest, ...options }).toArray())]
  }
  return found
}

/** Searches for the position of a job: among the claims, or everywhere for a record that does not name it. */
export async function findPosition(jobs: JobTable, id: string, everywhere: boolean): Promise<Entry<Uint8Array> | null> {
  const { snapshot } = await readPauseState(jobs, {})
  const now = jobs.now()
  for (const range of (everywhere ? jobStates : (['active'] as const)).flatMap(state => rangesOf(state, now))) {
    for await (const entry of jobs.store.range({ ...range, ...snapshot }))
      if (idOfPosition(entry.key) === id) return entry
  }
  return null
}

export async function countJobs(jobs: JobTable, snapshot: Snapshot): Promise<JobCounts> {
  const now = jobs.now()
  const count = async (state: JobState): Promise<[JobState, number]> => {
    const counts = await Promise.all(rangesOf(state, now).map(range => jobs.store.count({ ...range, ...snapshot })))
    return [state, counts.reduce((sum, each) => sum + each)]
  }
  return Object.fromEntries(await Promise.all(jobStates.map(count))) as JobCounts
}

/** The oldest job is the first of its lane, or of its priority in a lane or line, so the search skips the others. */
export async function oldestWaitingMs(jobs: JobTable, snapshot: Snapshot): Promise<number> {
  const now = jobs.now()
  let oldest = now
  for (const range of rangesOf('waiting', now)) {
    for (let { from } = range; ; ) {
      const page = await jobs.store.range({ ...range, from, limit: scanPage, keysOnly: true, ...snapshot }).toArray()
      oldest = Math.min(oldest, ...page.map(({ key }) => parseWaiting(key).time))
      const last = page[scanPage - 1]?.key
      if (last?.[sortOffsetOf(last)] !== '#') break
      from = `${last.slice(0, sortOffsetOf(last) + rankPrefix(0).length)}~`
    }
  }
  return now - oldest
}
