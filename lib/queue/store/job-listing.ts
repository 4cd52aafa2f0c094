// Reads the jobs of a queue or of one group by their state: pages, counts, and the age of the oldest one.
import { parseCount, rejectUnknownOptions } from '../../base/arguments.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { type CallOptions, knownOptions } from '../../client/options.ts'
import { keyOfPageCursor } from '../../client/read/page.ts'
import type { Entry } from '../../client/results.ts'
import { shownKey } from '../../client/values/encoding.ts'
import {
  decodeTerms,
  infoOf,
  isMalformed,
  type JobCounts,
  type JobInfo,
  type JobState,
  recordOf
} from '../format/job-record.ts'
import {
  deadKey,
  dueTimeOf,
  groupOfLine,
  idOfPosition,
  isClaimKey,
  isDue,
  isReplacementKey,
  jobKey,
  linePrefix,
  lines,
  parseClaimKey,
  parseWaiting,
  pausedKey,
  rankPrefix,
  replacementKey,
  replacementPrefix,
  runningPrefix,
  sectionOf,
  sections,
  sortOffsetOf
} from '../format/queue-keys.ts'
import { decodeReplacement } from '../format/replacements.ts'
import type { JobPageOptions } from '../queue-options.ts'
import type { JobTable } from './job-table.ts'

/** The result of `stats`. It has the numbers `waiting`, `delayed`, `active` and `dead`, and more for monitoring. */
export interface QueueStats extends JobCounts {
  /** For how many milliseconds the oldest waiting job has been due; 0 if no job waits. */
  readonly oldestWaitingMs: number
  /** Whether `pause` is in effect. */
  readonly paused: boolean
}

/** The result of `list` and `dead`. */
export interface JobPage<V> {
  readonly jobs: JobInfo<V>[]
  /** Pass it to the same call for the next jobs; null if there are no more. */
  readonly cursor: string | null
}

/**
 * The jobs that a call concerns: those of one group, or all.
 * @internal
 */
export interface JobScope {
  readonly jobs: JobTable
  readonly group?: string | undefined
}

interface KeyRange {
  readonly from: string
  readonly to: string
}

/** The options of reads at one revision. */
export type Snapshot = CallOptions & { readonly atRevision?: number }

export const jobStates: readonly JobState[] = ['waiting', 'delayed', 'active', 'dead']
const scanPage = 64
/** A search through the positions reads this many at a time. */
const searchPage = 500

/**
 * Returns the key ranges that hold the jobs in a state, in key order. `isGrouped` omits the ranges that have only jobs
 * without a group, and `group` narrows the ranges to that group where the keys allow it. The result can still cover
 * other jobs, so the caller must filter them.
 * @param now - Unix milliseconds.
 */
function rangesOf(state: JobState, now: number, group?: string, isGrouped = false): KeyRange[] {
  const later = dueTimeOf({ time: now + 1, order: 0 })
  const [scheduled, timed] = [sections.scheduled.from + later, `due/${later}`]
  const below = (prefix: string): KeyRange => ({
    from: prefix,
    to: prefix.slice(0, -1) + (prefix.endsWith('/') ? '0' : '\u0001')
  })
  const ungrouped = (range: KeyRange): KeyRange[] => (isGrouped ? [] : [range])
  if (state === 'dead') return [below('dead/')]
  if (state === 'active')
    return [...ungrouped(below('active/')), below(group === undefined ? 'running/' : runningPrefix(group))]
  if (state === 'delayed')
    return [
      { ...sections.scheduled, from: scheduled },
      ...ungrouped({ ...sections.timed, from: timed }),
      below(replacementPrefix)
    ]
  const line = group === undefined ? lines : below(linePrefix(group))
  return [{ ...sections.scheduled, to: scheduled }, ...ungrouped({ ...sections.ready, to: timed }), line]
}

/** @param now - Unix milliseconds. */
function stateAt(position: string, now: number): JobState {
  if (position.startsWith('dead/')) return 'dead'
  if (isClaimKey(position)) return 'active'
  return isDue(parseWaiting(position), now) ? 'waiting' : 'delayed'
}

/**
 * Whether the queue is paused, and the options to read more at the same revision.
 * @internal
 */
export async function readPauseState({ store }: JobTable, options: CallOptions) {
  const { revision, entry } = await store.read(pausedKey, options)
  // A store that was never written has the revision 0, which no read can name.
  const snapshot: Snapshot = revision === 0 ? options : { ...options, atRevision: revision }
  return { snapshot, revision, paused: entry !== null }
}

/**
 * Yields the positions of a state whose keys are above `after`, in pages of at most `pageSize`. With `isGrouped`, it
 * may leave out the jobs without a group.
 * @internal
 */
export async function* positionsOf(
  { jobs, group }: JobScope,
  state: JobState,
  options: Snapshot,
  { after = '', pageSize = searchPage, now = jobs.now(), isGrouped = group !== undefined } = {}
): AsyncGenerator<Entry<Uint8Array>[]> {
  for (const { from: first, to } of rangesOf(state, now, group, isGrouped)) {
    for (let from = first > after ? first : `${after}\0`; from < to; ) {
      const page = await jobs.store.range({ from, to, limit: pageSize, ...options }).toArray()
      const groups = group === undefined ? null : await Promise.all(page.map(entry => groupOf(jobs, entry, options)))
      yield groups === null ? page : page.filter((_, at) => groups[at] === group)
      from = page.length < pageSize ? to : `${page.at(-1)!.key}\0`
    }
  }
}

/**
 * The group of the job at a position. It reads the record only if the position does not say.
 * @internal
 */
export async function groupOf(
  jobs: JobTable,
  { key, value }: Entry<Uint8Array>,
  options: Snapshot
): Promise<string | undefined> {
  if (isClaimKey(key)) return parseClaimKey(key).group
  if (isReplacementKey(key)) return decodeReplacement(value).group
  if (key.startsWith(lines.from) || key.startsWith(sections.ready.from)) return groupOfLine(key)
  const { group, priority } = decodeTerms(value)
  if (group !== undefined || priority !== undefined) return group
  return recordOf(await jobs.store.get(jobKey(idOfPosition(key)), options))?.group
}

/** @throws StrettoError BAD_REQUEST */
export function checkJobState(state: JobState, allowed: readonly JobState[]): void {
  if (!allowed.includes(state)) refuseInput(`the state must be one of ${allowed.join(', ')}`)
}

/** @internal */
export function readJob<V>(
  jobs: JobTable,
  id: string,
  options: CallOptions,
  decode: (data: Uint8Array) => V
): Promise<JobInfo<V> | null> {
  return jobs.store.transact(async tx => {
    const [entry = null, next = null] = await tx.getMany([jobKey(id), replacementKey(id)])
    const record = recordOf(entry)
    const replacement = next && infoOfReplacement(id, next.value, decode)
    if (record === null) return replacement
    const position = await (isMalformed(record) ? findPosition(jobs, id, true) : tx.get(record.position))
    const job = infoOf(id, record, position === null ? 'active' : stateAt(position.key, jobs.now()), decode)
    return replacement === null ? job : { ...job, replacement }
  }, options)
}

function infoOfReplacement<V>(id: string, value: Uint8Array, decode: (data: Uint8Array) => V): JobInfo<V> {
  return { ...infoOf(id, decodeReplacement(value), 'delayed', decode), isReplacement: true }
}

/** @internal */
export async function listJobs<V>(
  scope: JobScope,
  state: JobState,
  options: JobPageOptions,
  decode: (data: Uint8Array) => V
): Promise<JobPage<V>> {
  checkJobState(state, jobStates)
  rejectUnknownOptions(options, [...knownOptions.call, 'limit', 'cursor'])
  const { limit = 100, cursor, ...terms } = options
  parseCount(limit, 'limit', 1)
  const after = keyOfCursor(cursor ?? '', state)
  const { snapshot } = await readPauseState(scope.jobs, terms)
  // One more position shows whether another page follows.
  const pageSize = scope.group === undefined ? limit + 1 : searchPage
  let positions: Entry<Uint8Array>[] = []
  for await (const page of positionsOf(scope, state, snapshot, { after, pageSize })) {
    positions = [...positions, ...page]
    if (positions.length > limit) break
  }
  const hasMore = positions.splice(limit).length > 0
  const jobs = positions.map(async ({ key, value }) => {
    const id = idOfPosition(key)
    if (isReplacementKey(key)) return infoOfReplacement(id, value, decode)
    const record = recordOf(await scope.jobs.store.get(jobKey(id), snapshot))
    return record === null ? [] : infoOf(id, record, state, decode)
  })
  return { jobs: (await Promise.all(jobs)).flat(), cursor: hasMore ? encodeURIComponent(positions.at(-1)!.key) : null }
}

/**
 * All schedules at one revision, in the order of their ids.
 * @internal
 */
export async function listSchedules<V>(
  jobs: JobTable,
  options: CallOptions,
  decode: (data: Uint8Array) => V
): Promise<JobInfo<V>[]> {
  const { snapshot } = await readPauseState(jobs, options)
  const now = jobs.now()
  const schedules: JobInfo<V>[] = []
  const take = async (position: Entry<Uint8Array>): Promise<void> => {
    const id = idOfPosition(position.key)
    const record = recordOf(await jobs.store.get(jobKey(id), snapshot))
    if (record?.everyMs && record.isLast !== true)
      schedules.push(infoOf(id, record, stateAt(position.key, now), decode))
  }
  for (const state of ['delayed', 'waiting', 'active'] as const) {
    for await (const page of positionsOf({ jobs }, state, snapshot, { now, isGrouped: true }))
      await Promise.all(page.filter(mayBeSchedule).map(take))
  }
  return schedules.toSorted((a, b) => (a.id < b.id ? -1 : 1))
}

/**
 * Returns false if the position alone proves that its job is not a schedule, which saves a read of the record. Any job
 * in the line of a group may be one, because 0.3.0 does not mark schedules there.
 * @internal
 */
export function mayBeSchedule({ key, value }: Entry<Uint8Array>): boolean {
  if (sectionOf(key) !== 'scheduled') return key.startsWith(lines.from) || key.startsWith('running/')
  const { group, priority, ...terms } = decodeTerms(value)
  return terms.isRun === true || (group === undefined && priority === undefined)
}

/**
 * Searches for the position of a job: among the claims, or everywhere for a record that does not name it.
 * @internal
 */
export async function findPosition(jobs: JobTable, id: string, everywhere: boolean): Promise<Entry<Uint8Array> | null> {
  const { snapshot } = await readPauseState(jobs, {})
  const now = jobs.now()
  for (const range of (everywhere ? jobStates : (['active'] as const)).flatMap(state => rangesOf(state, now))) {
    for await (const entry of jobs.store.range({ ...range, ...snapshot }))
      if (idOfPosition(entry.key) === id && !isReplacementKey(entry.key)) return entry
  }
  return null
}

/** @internal */
export async function countJobs(jobs: JobTable, snapshot: Snapshot): Promise<JobCounts> {
  const now = jobs.now()
  const count = async (state: JobState): Promise<[JobState, number]> => {
    const counts = await Promise.all(rangesOf(state, now).map(range => jobs.store.count({ ...range, ...snapshot })))
    return [state, counts.reduce((sum, each) => sum + each)]
  }
  return Object.fromEntries(await Promise.all(jobStates.map(count))) as JobCounts
}

/**
 * Returns for how long the oldest waiting job has been due. Within a section or a line, the jobs of one priority are
 * sorted by time. So the search reads only the first page of each priority, and skips the rest.
 * @internal
 */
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

/**
 * A cursor is the key of the last position of a page, encoded for a URL. For dead jobs, 0.2.1 returned the id in
 * base64url instead. The two forms cannot be confused, because only the first one contains a percent sign.
 */
function keyOfCursor(cursor: string, state: JobState): string {
  try {
    const key = decodeURIComponent(cursor)
    if (/^(?:$|due[+/]|(?:line|active|running|dead)\/)/.test(key) || isReplacementKey(key)) return key
  } catch {}
  const bytes = state === 'dead' ? keyOfPageCursor(cursor) : null
  const id = bytes === null ? null : shownKey(bytes)
  if (typeof id === 'string') return deadKey(id)
  refuseInput('cursor must be that of a page of jobs')
}
