// Corrupts the disk of a stopped node, within the limits that a node can detect.

import type { Index } from '../../raft/types.ts'
import { baseKey, readBlockKey } from '../../storage/log/block-index.ts'
import { readMetadata } from '../../storage/log/metadata/format.ts'
import { latinTextOf } from '../latin-text.ts'
import type { DirectoryImage } from './directory-image.ts'
import type { PowerCutView } from './durable-view.ts'
import type { SimDatabase, Write } from './sim-database.ts'
import type { SlotImage } from './sim-slots.ts'

/**
 * `log-hole`: writes in the middle of the write-ahead file are missing. `log-undo`: an overwriting one is missing,
 * so what it deleted is back. `log-tail`: all writes from one on are missing. `log-bit`, `state-bit`: a changed
 * bit in a block or in a file of the state, and there perhaps in the copy too. `slot`: one of the two metadata
 * slots cannot be read.
 */
export type BitRotKind = 'log-hole' | 'log-undo' | 'log-tail' | 'log-bit' | 'state-bit' | 'slot'
export const bitRotKinds: readonly BitRotKind[] = ['log-hole', 'log-undo', 'log-tail', 'log-bit', 'state-bit', 'slot']

export interface BitRot {
  readonly kind: BitRotKind
  /** The first missing or changed entry; 0 for none. */
  readonly from: Index
  readonly to: Index
}

interface BitRotParts {
  readonly log: SimDatabase
  readonly states: ReadonlyMap<string, DirectoryImage>
  readonly slots: SlotImage
  readonly view: PowerCutView
  /** The log was corrupt since the last run, and only the newest slot reveals it. */
  readonly logCorrupt: boolean
}

type Chance = (below: number) => number

const baseText = latinTextOf(baseKey())
const writesMax = 8

/**
 * Returns null if there is nothing to corrupt. Entries after the last acknowledged one are corrupted only together
 * with earlier ones, because a node can detect only that (docs/internals/recovery.md). The base record stays
 * intact, and so does a slot that alone holds the last vote, the boot number, or the acknowledged log id that
 * reveals other corruption.
 */
export function applyBitRot(parts: BitRotParts, kind: BitRotKind, random: Chance): BitRot | null {
  switch (kind) {
    case 'log-hole':
      return loseWrites(
        parts,
        kind,
        random,
        (at, end) => Math.min(end - at, 1 + random(writesMax)),
        write => !deletes(write)
      )
    case 'log-undo':
      return loseWrites(parts, kind, random, () => 1, deletes)
    case 'log-tail':
      return loseWrites(
        parts,
        kind,
        random,
        (at, end) => end - at,
        () => true
      )
    case 'log-bit':
      return flipInLog(parts, random)
    case 'state-bit':
      return flipInState(parts, random)
    case 'slot':
      return spoilSlot(parts, random)
  }
}

function deletes(write: Write): boolean {
  return write.some(({ value }) => value === null)
}

/** Removes consecutive writes, starting with one that contains an acknowledged entry of the current log. */
function loseWrites(
  { log, view }: BitRotParts,
  kind: BitRotKind,
  random: Chance,
  count: (at: number, end: number) => number,
  fits: (write: Write) => boolean
): BitRot | null {
  const starts: number[] = []
  // The base record must not be removed, so the range ends before one.
  const ends: number[] = []
  let end = log.walLength
  for (let at = log.walLength - 1; at >= 0; at--) {
    const write = log.walWriteAt(at)
    if (write.some(({ text }) => text === baseText)) {
      if (kind === 'log-tail') break
      end = at
    } else if (fits(write)) {
      if (acknowledgedIndexIn(write, log, view) !== null) {
        starts.push(at)
        ends.push(end)
      }
    } else end = at
  }
  if (starts.length === 0) return null
  const chosen = random(starts.length)
  const at = starts[chosen]!
  const lost = count(at, ends[chosen]!)
  let from: Index = Number.POSITIVE_INFINITY
  let to: Index = 0
  for (let number = at; number < at + lost; number++) {
    for (const { key } of log.walWriteAt(number)) {
      const info = readBlockKey(key)
      if (info === null) continue
      from = Math.min(from, info.first)
      to = Math.max(to, info.first + info.count - 1)
    }
  }
  log.loseWalWrites(at, lost)
  return { kind, from, to }
}

/** An acknowledged entry of this write that is still in the log; null for none. */
function acknowledgedIndexIn(write: Write, log: SimDatabase, view: PowerCutView): Index | null {
  for (const { text, key, value } of write) {
    const info = value === null ? null : readBlockKey(key)
    if (info === null || !log.durable.has(text)) continue
    if (info.first <= view.acknowledged.index && info.first > (view.base?.index ?? 0)) return info.first
  }
  return null
}

function flipInLog({ log, view }: BitRotParts, random: Chance): BitRot | null {
  const { base, last, acknowledged } = view
  if (base === null || last === null) return null
  const count = Math.min(last.index, acknowledged.index) - base.index
  if (count <= 0) return null
  const block = view.blockOf(base.index + 1 + random(count))
  if (block === null) return null
  const { info, row } = block
  log.alter(latinTextOf(row.key), flipped(row.value, random))
  return { kind: 'log-bit', from: info.first, to: info.first + info.count - 1 }
}

function flipInState({ states }: BitRotParts, random: Chance): BitRot | null {
  const files = [...states.values()].flatMap(({ files }) => [...files.values()]).filter(({ bytes }) => bytes.length > 0)
  if (files.length === 0) return null
  files[random(files.length)]!.flipBit(random, random(2) === 0)
  return { kind: 'state-bit', from: 0, to: 0 }
}

function spoilSlot({ slots, logCorrupt }: BitRotParts, random: Chance): BitRot | null {
  const [first, second] = slots.durable
  if (first === null || second === null) return null
  const a = readMetadata(first)
  const b = readMetadata(second)
  if (a === null || b === null || a === 'newer' || b === 'newer') return null
  const same =
    a.metadata.hardState.term === b.metadata.hardState.term && a.metadata.hardState.vote === b.metadata.hardState.vote
  const settled = a.metadata.clusterId === b.metadata.clusterId && a.metadata.bootNumber === b.metadata.bootNumber
  const older = a.sequence < b.sequence ? 0 : 1
  const slot = same && settled && !logCorrupt ? (random(2) as 0 | 1) : older
  // Changes a bit of the CRC, because most bytes of a slot are unused.
  const bytes = new Uint8Array(slots.durable[slot]!)
  bytes[random(4)]! ^= 1 << random(8)
  slots.durable[slot] = bytes
  slots.cached[slot] = slots.durable[slot]
  return { kind: 'slot', from: 0, to: 0 }
}

function flipped(bytes: Uint8Array, random: Chance): Uint8Array {
  const copy = new Uint8Array(bytes)
  if (copy.length > 0) copy[random(copy.length)]! ^= 1 << random(8)
  return copy
}
