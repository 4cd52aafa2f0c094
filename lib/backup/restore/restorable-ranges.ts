// The spans of time that a continuous backup can restore.
import type { Index } from '../../raft/types.ts'
import { baseOf, delayMsMax, followLog, listLogs, listStates, skewMsMax } from '../objects/catalog.ts'
import {
  type BackupHead,
  type Generation,
  generationOf,
  type Lineage,
  readBackupHead,
  unlessCorrupt
} from '../objects/lineage.ts'
import type { LogObject, ObjectPosition, StateObject } from '../objects/object-names.ts'
import type { ObjectStore } from '../stores/object-store.ts'

/** What can be restored without a gap. Field names are a contract: `stretto snapshot list -o json`. */
export interface RestorableRange {
  readonly clusterId: string
  readonly generation: number
  /** Milliseconds since 1970. */
  readonly from: number
  readonly to: number
  readonly firstIndex: Index
  readonly lastIndex: Index
  readonly backups: number
}

/** The objects of one generation, and the ranges that they can restore. */
export interface GenerationContent {
  readonly generation: Generation
  readonly head: BackupHead | null
  readonly states: readonly StateObject[]
  /** The log from the beginning of the first range on. */
  readonly logs: readonly LogObject[]
  /**
   * Each entry says that the cluster wrote nothing after `index` until `time`, so a range that ends at this index
   * extends to that time. The entries come from the last heartbeat (the head), and from the start of the next
   * generation.
   */
  readonly idleUntil: readonly Pick<ObjectPosition, 'index' | 'time'>[]
  readonly ranges: readonly RestorableRange[]
}

/** Lists the ranges of all generations, oldest first. */
export async function listRestorableRanges(store: ObjectStore, lineage: Lineage): Promise<RestorableRange[]> {
  const ranges: RestorableRange[] = []
  for (const generation of lineage) ranges.push(...(await listGeneration(store, lineage, generation, ranges)).ranges)
  return ranges
}

/**
 * @param earlier - The ranges of the generations before it. If they have the position with which an ephemeral cluster
 *   began, its first range begins there, and needs no full backup of its own.
 */
export async function listGeneration(
  store: ObjectStore,
  lineage: Lineage,
  generation: Generation,
  earlier: readonly RestorableRange[] = []
): Promise<GenerationContent> {
  // The head is read before the listing. Read afterwards, it could report newer uploads, which would seem to be lost.
  const head = (await unlessCorrupt(readBackupHead(store, generation))) ?? null
  const listed = await listStates(store, generation)
  const base = restorableBase(lineage, generation, earlier)
  const start = base ?? listed[0]
  const logs = start === undefined ? [] : await listLogs(store, generation, start.index)
  const states = listed.map(state => ({ ...state, time: dateOfContent(state, logs, generation) }))
  // The records of a new cluster have no exact dates before its first upload.
  const time = base === null ? undefined : followLog(logs, base)[0]?.time
  const starts = time === undefined ? states : [{ ...base!, time }, ...states]
  const next = lineage[lineage.indexOf(generation) + 1]
  const branch = next?.parent != null && generationOf(lineage, next.parent) === generation ? next.parent : null
  // Only a closed head proves that nothing happened until the next generation: an owner that was lost may have
  // acknowledged writes after its last upload.
  const isWhole =
    branch !== null && (head === null ? generation.hasFirstLayout : head.isClosed && head.promised <= branch.index)
  const idleUntil = [head?.restorable, isWhole ? { index: branch.index, time: next!.time } : null].filter(
    end => end != null
  )
  const ranges = rangesOf(generation, starts, logs).map(range => {
    const times = idleUntil.map(end => (end.index === range.lastIndex ? end.time : 0))
    return { ...range, to: Math.max(range.to, ...times) }
  })
  return { generation, head, states, logs, idleUntil, ranges }
}

/**
 * A full backup has the date of its upload, but with long saves it carries an earlier save. The log that continues it
 * then tells its age, unless the dates of the log itself go back there, which only a wrong clock explains.
 */
function dateOfContent(state: StateObject, logs: readonly LogObject[], generation: Generation): number {
  const { time } = followLog(logs, state)[0] ?? state
  const before = logs.findLast(({ index }) => index <= state.index) ?? generation
  return time < state.time - delayMsMax && time >= before.time - skewMsMax ? time : state.time
}

function restorableBase(lineage: Lineage, own: Generation, earlier: readonly RestorableRange[]): ObjectPosition | null {
  const base = baseOf(own)
  if (base === null) return null
  const parent = generationOf(lineage, own.parent!)
  const ranges = earlier.filter(({ generation }) => generation === parent?.number)
  return ranges.some(({ firstIndex, lastIndex }) => firstIndex <= base.index && base.index <= lastIndex) ? base : null
}

/** Returns the ranges that end at a lost log object: later records were uploaded, but cannot be restored. */
export function interruptedRanges({
  head,
  logs,
  ranges
}: Pick<GenerationContent, 'head' | 'logs' | 'ranges'>): RestorableRange[] {
  return ranges.filter(({ lastIndex }, at) => {
    const next = ranges[at + 1]?.firstIndex ?? Number.POSITIVE_INFINITY
    if (logs.some(({ first, index }) => first > lastIndex + 1 && index <= next)) return true
    return at === ranges.length - 1 && (head?.promised ?? 0) > lastIndex
  })
}

/** Each full backup begins a new range, unless the log of the previous range reaches it without a gap. */
function rangesOf(
  { cluster, number }: Generation,
  starts: readonly (ObjectPosition | StateObject)[],
  logs: readonly LogObject[]
): RestorableRange[] {
  const ranges: RestorableRange[] = []
  for (const start of starts) {
    const { index, time } = start
    const range = ranges.at(-1)
    if (range !== undefined && index <= range.lastIndex) {
      const times = { from: Math.min(range.from, time), to: Math.max(range.to, time) }
      ranges[ranges.length - 1] = { ...range, ...times, backups: range.backups + 1 }
      continue
    }
    const end = followLog(logs, start).at(-1) ?? start
    const reach = { from: time, to: Math.max(time, end.time), firstIndex: index, lastIndex: end.index }
    ranges.push({ clusterId: cluster, generation: number, ...reach, backups: Number('parts' in start) })
  }
  return ranges
}

/** Formats a time so that `--at` accepts it. */
export function formatMoment(time: number): string {
  return new Date(time).toISOString()
}
