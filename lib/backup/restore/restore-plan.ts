// Decides which objects of a continuous backup restore a moment.
//
// A plan gives exactly the moment that was asked for. Where objects are missing, or times are too uncertain, planning
// fails and names the nearest moments that can be restored.
//
// A backup consists of generations, one for each cluster that has written into it (`lineage.ts`). The head of a
// generation states in `promised` how far it has been restorable, which reveals the loss of its newest objects.
import { StrettoError } from '../../base/errors/errors.ts'
import { UsageError } from '../../base/errors/usage-error.ts'
import { formatDuration } from '../../base/text/duration-text.ts'
import { revisionOffset } from '../../offline/adopt-state.ts'
import { clusterTimeOf } from '../../protocol/block.ts'
import { type Index, lastIndexOf } from '../../raft/types.ts'
import { advanceMsMax } from '../../state/cluster-time.ts'
import {
  baseOf,
  findNewestState,
  followLog,
  listLogs,
  listStates,
  readLogObject,
  readObject
} from '../objects/catalog.ts'
import {
  type BackupHead,
  type Branch,
  findParent,
  findPrevious,
  type Generation,
  type Lineage,
  readBackupHead,
  readLineage,
  readPreviousEnd,
  unlessCorrupt
} from '../objects/lineage.ts'
import type { LogObject, ObjectPosition, StateObject } from '../objects/object-names.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { type DateSpan, locateTime } from './clock-steps.ts'
import { formatMoment, type GenerationContent, listGeneration, listRestorableRanges } from './restorable-ranges.ts'

/** The moment to restore; with neither field, the newest one. */
export interface RestoreLimit {
  /** Milliseconds since 1970. */
  readonly time?: number | undefined
  /** The revision to restore, for the key-value store. */
  readonly revision?: number | undefined
  /** Called if the backup shows that a clock was wrong, so that `time` may give another moment. */
  readonly warn?: (line: string) => void
}

/** A full backup and the log after it. */
export interface RestorePlan {
  readonly generation: Generation
  /** The plan that restores the parent generation, if this one has no full backup. `logs` continue that plan. */
  readonly earlier?: RestorePlan
  /** The full backup with which the restore begins. With `earlier`, it belongs to the earliest generation. */
  readonly state: StateObject
  readonly logs: readonly LogObject[]
  /** No block that ends after this record is applied. */
  readonly index: Index
  /** If this is set, the restore ends with the change that has this revision, which may be before `index`. */
  readonly revision?: number
}

/**
 * @throws UsageError if the backup does not have that moment; StrettoError CORRUPT if a part of the
 *   newest state is missing
 */
export function planRestore(
  store: ObjectStore,
  lineage: Lineage,
  { time, revision, warn }: RestoreLimit
): Promise<RestorePlan> {
  const newest = lineage.at(-1)
  if (newest === undefined) throw new UsageError(`${store.url} has no backup: check the URL`)
  if (time !== undefined) return planTime(store, lineage, time, warn)
  return revision === undefined ? planNewest(store, lineage, newest) : planRevision(store, lineage, revision)
}

/** The plan and those that it continues, earliest first. */
export function stagesOf(plan: RestorePlan): RestorePlan[] {
  return [...(plan.earlier === undefined ? [] : stagesOf(plan.earlier)), plan]
}

/** Plans everything that the generation has, or what it began with if it has never had anything restorable. */
export async function planNewest(store: ObjectStore, lineage: Lineage, generation: Generation): Promise<RestorePlan> {
  return planAll(store, lineage, await readLastOwner(store, lineage, generation), false)
}

/**
 * Plans the restore with which an ephemeral cluster takes the backup over. No operator is there to decide, so it
 * accepts two cases that `planNewest` refuses:
 * - The log has a gap, but only after everything that was reported as restorable. The plan then ends at the gap. An
 *   owner leaves such a gap if it is killed soon after an outage of the store.
 * - The backup began empty and has never been restorable, because the first instance crashed early. The result is then
 *   null, and the new cluster begins empty.
 */
export async function planTakeover(
  store: ObjectStore,
  lineage: Lineage,
  newest: Generation
): Promise<RestorePlan | null> {
  const owner = await readLastOwner(store, lineage, newest)
  const { generation, head, state } = owner
  const hasNothing = state === undefined && generation.parent === null
  if (hasNothing && generation.record === 'complete' && generation.revision === 0 && head?.promised === 0) return null
  return planAll(store, lineage, owner, true)
}

interface LastOwner {
  readonly generation: Generation
  readonly head: BackupHead | null
  /** The newest full backup. */
  readonly state: StateObject | undefined
}

/**
 * Finds the newest generation that a cluster has really used. A generation that was claimed and then abandoned is
 * skipped, because the previous owner may have uploaded more after that claim.
 */
async function readLastOwner(store: ObjectStore, lineage: Lineage, generation: Generation): Promise<LastOwner> {
  const head = await readBackupHead(store, generation)
  const state = await findNewestState(store, generation, head?.restorable?.stateIndex)
  const isVoid =
    generation.record === 'first-layout'
      ? state === undefined && generation.parent === null && (head?.promised ?? 0) === 0
      : generation.isEphemeral === true && head?.nonce === 0
  const previous = isVoid ? await findPrevious(store, lineage, generation) : null
  return previous === null ? { generation, head, state } : readLastOwner(store, lineage, previous)
}

async function planAll(
  store: ObjectStore,
  lineage: Lineage,
  { generation, head, state }: LastOwner,
  endsAtGap: boolean
): Promise<RestorePlan> {
  const { cluster, parent, hasFirstLayout } = generation
  const promised = head?.promised ?? 0
  if (head === null && !hasFirstLayout)
    throw await incomplete(store, `the head of cluster ${cluster} is missing, so its last record is unknown`)
  const start = state ?? baseOf(generation)
  if (start === null) {
    if (promised === 0 && parent !== null) return planBranch(store, lineage, parent)
    const fault = promised === 0 ? 'has not completed a full backup' : 'had a full backup, which is missing'
    throw await incomplete(store, `cluster ${cluster} ${fault}`)
  }
  const listed = await listLogs(store, generation, start.index)
  const logs = followLog(listed, start)
  const { index } = logs.at(-1) ?? start
  const highest =
    endsAtGap && head !== null ? promised : listed.reduce((most, log) => Math.max(most, log.index), promised)
  if (highest > index) {
    const fault = `the log of cluster ${cluster} has a gap after record ${index}, and had reached record ${highest}`
    throw await incomplete(store, fault)
  }
  return state === undefined
    ? planOnParent(store, lineage, { generation, logs, index })
    : { generation, state, logs, index }
}

async function planOnParent(
  store: ObjectStore,
  lineage: Lineage,
  own: Pick<RestorePlan, 'generation' | 'logs' | 'index'>
): Promise<RestorePlan> {
  const earlier = await planBranch(store, lineage, own.generation.parent!, own.generation.number)
  return own.logs.length === 0 ? earlier : { ...own, state: earlier.state, earlier }
}

/**
 * Plans the restore of the position from which a generation began.
 * @param before - The number of that generation. Its parent must have a lower one, so that corrupt records of lineage
 *   cannot cause an endless recursion.
 */
export async function planBranch(
  store: ObjectStore,
  lineage: Lineage,
  branch: Branch,
  before = Number.POSITIVE_INFINITY
): Promise<RestorePlan> {
  const { cluster, index } = branch
  const generation = await findParent(store, lineage, branch)
  if (generation !== null && generation.number < before) {
    // An earlier release wrote index 0 if the parent had no full backup either. The data then come from its parent.
    if (index === 0 && generation.parent !== null)
      return planBranch(store, lineage, generation.parent, generation.number)
    const state = (await listStates(store, generation)).findLast(each => each.index <= index)
    const start = state ?? baseOf(generation)
    const listed = start === null ? [] : followLog(await listLogs(store, generation, start.index), start)
    const own = { generation, logs: listed.filter(log => log.first <= index), index }
    if (start !== null && (own.logs.at(-1) ?? start).index >= index)
      return state === undefined ? planOnParent(store, lineage, own) : { ...own, state }
  }
  throw await incomplete(store, `record ${index} of cluster ${cluster}, with which the next cluster began, is missing`)
}

async function incomplete(store: ObjectStore, fault: string): Promise<StrettoError> {
  const last = (await listRestorableRanges(store, await readLineage(store))).at(-1)
  const advice =
    last === undefined
      ? 'nothing can be restored from it; to begin without its data, empty it or choose another location'
      : `to accept the loss of later writes, run stretto snapshot restore ${store.url} --at ${formatMoment(last.to)}`
  return new StrettoError('CORRUPT', `the backup in ${store.url} is incomplete: ${fault}; ${advice}`)
}

async function planTime(
  store: ObjectStore,
  lineage: Lineage,
  time: number,
  warn: RestoreLimit['warn']
): Promise<RestorePlan> {
  let doubt: string | null = null
  let dispute: string | null = null
  // Newer generations are tried first, because a replaced cluster may have kept running beside its successor.
  for (const [at, generation] of [...lineage.entries()].toReversed()) {
    // The date of a generation may be wrong, so it is skipped only if that of the one before it agrees.
    const previousTime = lineage[at - 1]?.time ?? 0
    if (time < previousTime && previousTime <= generation.time) continue
    const content = await listGeneration(store, lineage, generation)
    const { stepMs, places } = locateTime(content, await readPreviousEnd(store, lineage, generation), time)
    if (stepMs > 0) doubt = `its dates go back by ${formatDuration(stepMs)}, so a clock was wrong`
    if (time <= (content.head?.disputedUntil ?? -1)) dispute = "the voters' clocks have disagreed"
    if (places.length > 1) break
    const plan = await (stepMs === 0
      ? (cutInRange(store, content, time) ?? cutOnParent(store, lineage, content, time))
      : cutAtPlace(store, content, places[0], time))
    if (plan === null) continue
    const reason = doubt ?? dispute
    if (reason !== null)
      warn?.(`${store.url} may restore another moment than ${formatMoment(time)}: ${reason}; check the data`)
    return plan
  }
  if (doubt !== null)
    throw new UsageError(
      `${store.url} cannot restore ${formatMoment(time)}: ${doubt}; give another time, or a revision`
    )
  const ends = (await listRestorableRanges(store, lineage))
    .flatMap(({ from, to }) => [from, to])
    .toSorted((a, b) => a - b)
  throw noSuchMoment(store, time, [ends.findLast(end => end < time), ends.find(end => end > time)])
}

/** Plans a time in a generation whose dates rise. Returns null if none of its ranges has that time. */
function cutInRange(store: ObjectStore, content: GenerationContent, time: number): Promise<RestorePlan> | null {
  const range = content.ranges.findLast(({ from, to }) => from <= time && time <= to)
  const state = range && content.states.findLast(each => each.time <= time && each.index <= range.lastIndex)
  return state === undefined ? null : cutAtTime(store, content, state, time)
}

/** Plans a time before the first full backup of an ephemeral cluster. Returns null unless its log passes that time. */
async function cutOnParent(
  store: ObjectStore,
  lineage: Lineage,
  content: GenerationContent,
  time: number
): Promise<RestorePlan | null> {
  const { generation, states, idleUntil } = content
  const base = baseOf(generation)
  if (base === null || time < generation.time || states.some(each => each.time <= time)) return null
  const logs = followLog(await listLogs(store, generation, base.index), base)
  const end = logs.at(-1)
  // The first records have no exact dates, so a moment before their upload is left to the parent's last range.
  if (end === undefined || time < logs[0]!.time) return null
  if (![...logs, ...idleUntil, ...states].some(each => each.index <= end.index && each.time >= time)) return null
  return planOnParent(
    store,
    lineage,
    await cutAtTime(store, { ...content, logs }, { ...base, time: generation.time }, time)
  )
}

/** Plans a time between two objects, whatever the dates of the others are. Returns null unless a range has both. */
function cutAtPlace(
  store: ObjectStore,
  content: GenerationContent,
  place: DateSpan | undefined,
  time: number
): Promise<RestorePlan> | null {
  if (place === undefined) return null
  const [from, to] = place
  if (!content.ranges.some(({ firstIndex, lastIndex }) => firstIndex <= from.index && to.index <= lastIndex))
    return null
  const corrected = <T extends ObjectPosition>(each: T): T =>
    each.index <= from.index && each.time > time ? { ...each, time: from.time } : each
  const state = corrected(content.states.findLast(({ index }) => index <= from.index)!)
  const logs = content.logs.filter(({ first }) => first <= to.index).map(corrected)
  return cutAtTime(store, { ...content, logs }, state, time)
}

/** Ends the plan before the first block that was written after `time`. */
async function cutAtTime<Start extends ObjectPosition>(
  store: ObjectStore,
  content: GenerationContent,
  state: Start,
  time: number
): Promise<Omit<RestorePlan, 'state'> & { readonly state: Start }> {
  const { generation } = content
  const logs = followLog(content.logs, state)
  const at = logs.findIndex(log => log.time > time)
  const log = logs[at]
  if (log === undefined) {
    const end = logs.at(-1) ?? state
    await confirmIdle(store, content, end, time)
    return { generation, state, logs, index: end.index }
  }
  let { index, time: before } = logs[at - 1] ?? state
  const blocks = await readLogObject(store, log)
  const offset = log.time - clusterTimeOf(blocks.at(-1)!)
  for (const block of blocks.filter(each => lastIndexOf(each) > index)) {
    const latest = offset + clusterTimeOf(block)
    if (latest > time) {
      const earliest = latest - log.slackMs
      // An uncertainty of up to `advanceMsMax` is accepted, because cluster time itself is no more exact than that.
      const isUncertain = log.slackMs > advanceMsMax && earliest <= time
      if (isUncertain) throw noSuchMoment(store, time, [earliest > before ? earliest - 1 : undefined, log.time])
      break
    }
    index = lastIndexOf(block)
    before = latest
  }
  return { generation, state, logs: logs.slice(0, at + 1), index }
}

/**
 * Makes sure that the cluster wrote nothing between `end` and `time`. If the only evidence is the time in the name of
 * another object, that object is read: in an encrypted backup, decrypting it proves that the name is not forged.
 */
async function confirmIdle(
  store: ObjectStore,
  { idleUntil, states, logs }: GenerationContent,
  end: ObjectPosition,
  time: number
): Promise<void> {
  if ([end, ...idleUntil].some(each => each.index === end.index && each.time >= time)) return
  const name =
    states.find(each => each.index <= end.index && each.time >= time)?.parts[0] ??
    logs.find(each => each.index === end.index && each.time >= time)?.name
  if (name === undefined) throw noSuchMoment(store, time, [end.time])
  await readObject(store, name)
}

function noSuchMoment({ url }: ObjectStore, time: number, nearest: readonly (number | undefined)[]): UsageError {
  const moments = nearest.filter(moment => moment !== undefined).map(formatMoment)
  const advice =
    moments.length === 0
      ? 'it has no complete full backup'
      : `the nearest ${moments.length === 1 ? 'moment is' : 'moments are'} ${moments.join(' and ')}`
  return new UsageError(`${url} cannot restore ${formatMoment(time)}: ${advice}`)
}

/**
 * Plans the whole log after the last full backup that is not past the revision. The names of log objects have no
 * revisions, so the replay has to find where to stop.
 */
async function planRevision(store: ObjectStore, lineage: Lineage, revision: number): Promise<RestorePlan> {
  let lowest = Number.POSITIVE_INFINITY
  for (const generation of lineage.toReversed()) {
    const states = await listStates(store, generation)
    const state = states.findLast(each => each.revision <= revision)
    lowest = Math.min(lowest, states[0]?.revision ?? lowest)
    if (state === undefined) continue
    const logs = followLog(await listLogs(store, generation, state.index), state)
    return { generation, state, logs, index: (logs.at(-1) ?? state).index, revision }
  }
  const advice = Number.isFinite(lowest) ? `the nearest revision is ${lowest}` : 'it has no complete full backup'
  throw new UsageError(`${store.url} cannot restore revision ${revision}: ${advice}`)
}

/** The highest revision that the clusters of this backup are known to have issued. It may lag by their last writes. */
export async function highestRevision(store: ObjectStore, lineage: Lineage): Promise<number> {
  let highest = 0
  // A complete record of lineage states an upper bound for all earlier generations, so those need not be read.
  const from = Math.max(
    0,
    lineage.findLastIndex(({ record }) => record === 'complete')
  )
  for (const generation of lineage.slice(from)) {
    const head = await unlessCorrupt(readBackupHead(store, generation))
    const known = head?.revision ?? (await listStates(store, generation)).at(-1)?.revision
    highest = Math.max(generation.revision, known ?? highest + revisionOffset, highest)
  }
  return highest
}
