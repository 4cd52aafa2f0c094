// Lists the objects of one generation of a continuous backup, and finds how far they continue each other.
import { readU32 } from '../../base/bytes.ts'
import { readBlock } from '../../protocol/block.ts'
import { type Block, type Index, lastIndexOf } from '../../raft/types.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { corruptObjectError, type Generation } from './lineage.ts'
import {
  type BackupLayout,
  firstLayoutOf,
  type LogObject,
  type ObjectPosition,
  readLogNames,
  readStateNames,
  type StateObject,
  secondLayoutOf
} from './object-names.ts'

export function layoutsOf(generation: Generation): BackupLayout[] {
  return [...(generation.hasFirstLayout ? [firstLayoutOf(generation.cluster)] : []), secondLayoutOf(generation)]
}

/**
 * Returns the position at which the log of a restored ephemeral cluster continues that of its parent. Returns null for
 * any other generation, whose log can be restored only from a full backup of its own.
 */
export function baseOf({ isEphemeral, parent }: Generation): ObjectPosition | null {
  return isEphemeral === true && parent !== null ? { index: parent.index, chain: null, time: 0 } : null
}

/** Lists page by page, so that the caller can stop early, and so that no single step of the event loop is long. */
export async function* listPages(
  store: ObjectStore,
  { pageNames }: BackupLayout,
  prefix: string,
  after = ''
): AsyncGenerator<readonly string[]> {
  for (let last = after; ; ) {
    const names = await store.list(prefix, { after: last, limit: pageNames })
    yield names
    if (names.length < pageNames) return
    last = names.at(-1)!
  }
}

/** The complete full backups at `from` or later, in the order of the log. */
export async function listStates(store: ObjectStore, generation: Generation, from: Index = 0): Promise<StateObject[]> {
  const names: string[][] = []
  for (const { statePrefix, statesFrom } of layoutsOf(generation))
    names.push(await store.list(statePrefix, { after: statesFrom(from) }))
  return readStateNames(names.flat())
    .filter(({ isComplete }) => isComplete)
    .toSorted(byPosition)
}

/**
 * Finds the newest complete full backup. To save requests, the listing begins at `hint`, the index of a recent one. It
 * starts from the beginning only if that finds nothing.
 */
export async function findNewestState(
  store: ObjectStore,
  generation: Generation,
  hint: Index = 0
): Promise<StateObject | undefined> {
  const state = (await listStates(store, generation, hint)).at(-1)
  return state !== undefined || hint === 0 ? state : (await listStates(store, generation)).at(-1)
}

/** Right clocks of two nodes differ by less than this. */
export const skewMsMax = 1_000
/** A date is an upper bound. That of a full backup, for example, is taken only when the state has been flushed. */
export const delayMsMax = 60_000

export function byPosition(a: ObjectPosition, b: ObjectPosition): number {
  return a.index - b.index || a.time - b.time
}

/**
 * Lists the log objects that have records after `index`, in the order of their first records.
 * @param from - `logsAfter` finds all of them, but may have to list up to 10,000 earlier objects of the same directory.
 *   `logsBeginningAfter` is quicker, but may miss an object that begins at or before `index`.
 */
export async function listLogs(
  store: ObjectStore,
  generation: Generation,
  index: Index,
  from: 'logsAfter' | 'logsBeginningAfter' = 'logsAfter'
): Promise<LogObject[]> {
  const logs: LogObject[] = []
  for (const layout of layoutsOf(generation)) {
    for await (const names of listPages(store, layout, layout.logPrefix, layout[from](index)))
      logs.push(...readLogNames(names).filter(log => log.index > index))
  }
  return logs.toSorted((a, b) => a.first - b.first)
}

/** Returns the logs that continue `start` without a gap. They may overlap, since several nodes may upload a record. */
export function followLog(logs: readonly LogObject[], start: ObjectPosition): LogObject[] {
  const following: LogObject[] = []
  let end = start
  for (const log of logs) {
    if (log.first > end.index + 1) break
    const isOtherHistory = log.first === end.index + 1 && chainsDiffer(log.previousChain, end.chain)
    if (log.index <= end.index || isOtherHistory) continue
    following.push(log)
    end = log
  }
  return following
}

/** Compares two chain values, the running checksums of a log. An unknown value (null) differs from no other. */
export function chainsDiffer(one: number | null, other: number | null): boolean {
  return one !== null && other !== null && one !== other
}

export async function readObject(store: ObjectStore, name: string): Promise<Uint8Array> {
  const bytes = await store.get(name)
  if (bytes === null) throw new Error(`${name} in ${store.url} was removed meanwhile: try again`)
  return bytes
}

/**
 * Reads the blocks of a log object. They must match their checksums, continue each other, and cover exactly the records
 * that the name of the object states.
 * @throws StrettoError CORRUPT
 */
export async function readLogObject(store: ObjectStore, log: LogObject): Promise<Block[]> {
  const bytes = await readObject(store, log.name)
  const blocks: Block[] = []
  let end = { index: log.first - 1, chain: log.previousChain }
  for (let at = 0; at < bytes.length; ) {
    const length = at + 4 <= bytes.length ? readU32(bytes, at) : 0
    const block = readBlock(bytes.subarray(at, at + length))
    if (block?.first !== end.index + 1 || chainsDiffer(block.previousChain, end.chain))
      throw corruptObjectError(store, log.name)
    blocks.push(block)
    end = { index: lastIndexOf(block), chain: block.chain }
    at += length
  }
  if (end.index !== log.index || chainsDiffer(end.chain, log.chain)) throw corruptObjectError(store, log.name)
  return blocks
}
