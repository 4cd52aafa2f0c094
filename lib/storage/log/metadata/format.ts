// Persistent node metadata (identity, term, vote, last acknowledged log id) in two slots. It is not in LevelDB, which
// can lose recent writes without an error. A slot:
//
//    0  u32  CRC-32 of bytes 4 to the end
//    4  u16  format, 1, or 2 for a defined machine (every later format keeps CRC, format and length at these offsets)
//    6  u16  total length, at most 512
//    8  u64  sequence number: the valid slot with the higher one is used
//   16  u64  boot number
//   24  u32  term
//   28  u32  last acknowledged log id: term
//   32  u64  last acknowledged log id: index
//   40  u32  last acknowledged log id: chain value
//   44  8 B  incarnation
//   52  u8   1 when the node has a cluster id, else 0
//   53  16 B cluster id, else zeros
//   69  u8 and text: node id
//       u8 and text: member voted for, empty for none
//       u8 and u32 for each: start ids, the current one first
//       u8 and 16 B for each: last start of a peer: 8 B incarnation, u32 boot number, u32 start id
//       u16  longest lease that was ever promised to a leader, milliseconds
//
// The lease is missing if it is 0, the starts if all three are empty. Slots of earlier releases end before them; those
// releases ignore them.

import { assert } from '../../../base/assert.ts'
import { fromHex, readU16, readU32, readU64, toHex, writeU16, writeU32, writeU64 } from '../../../base/bytes.ts'
import { crc32 } from '../../../base/checksum/crc32.ts'
import type { Done } from '../../../base/env.ts'
import type { MachineMark } from '../../../base/machine-mark.ts'
import type { ChainedLogId, HardState, NodeId, PeerStart } from '../../../raft/types.ts'

/** The metadata file: two slots, written in turn. Each fits a sector, so that a torn write corrupts only one. */
export interface MetadataSlots {
  /** Reads both slots; null for one that was never written. */
  read(done: Done<readonly [Uint8Array | null, Uint8Array | null]>): void
  /** Replaces one slot, durably. */
  write(slot: 0 | 1, bytes: Uint8Array, done: Done): void
  close(done: Done): void
}

/** The content of the newer valid slot. */
export interface Metadata extends MachineMark {
  readonly id: NodeId
  /** 16 hexadecimal digits, chosen at random when the data directory is created. */
  readonly incarnation: string
  /** 32 hexadecimal digits; null until the node belongs to a cluster. */
  readonly clusterId: string | null
  /** Counts the starts of this directory, from 1. */
  readonly bootNumber: number
  readonly hardState: HardState
  /** The last record that this node has acknowledged. */
  readonly acknowledged: ChainedLogId
  /** The start ids of this directory: that of the current start, followed by those of earlier starts. */
  readonly startIds: readonly number[]
  /** The last known start of each peer, the latest first. */
  readonly peerStarts: readonly PeerStart[]
  /** The longest lease that any run of this directory may have promised to a leader; 0 for none. */
  readonly leaseMs: number
}

/** Earlier starts than this are forgotten: all fit into a slot with the longest ids. */
export const startIdsMax = 16
export const peerStartsMax = 14

/** One sector, which a disk writes atomically. */
export const slotBytesMax = 512

const format = { usual: 1, definedMachine: 2 } as const
const at = {
  crc: 0,
  format: 4,
  length: 6,
  sequence: 8,
  boot: 16,
  term: 24,
  acknowledgedTerm: 28,
  acknowledgedIndex: 32,
  acknowledgedChain: 40,
  incarnation: 44,
  founded: 52,
  cluster: 53,
  id: 69
} as const

const peerStartBytes = 16

/** The content of a slot; `newer`: valid, but in a format of a later version; null: unreadable. */
export type SlotContent = { readonly sequence: number; readonly metadata: Metadata } | 'newer' | null

/** Writes `metadata` to `slot`, which has `slotBytesMax` bytes, and fills the rest with zeros. */
export function writeMetadata(slot: Uint8Array, metadata: Metadata, sequence: number): void {
  assert(slot.length === slotBytesMax, 'a slot is one sector', { slot })
  slot.fill(0)
  // Any machine may take over a directory that has no cluster yet.
  const isMarked = metadata.isDefinedMachine === true && metadata.clusterId !== null
  writeU16(slot, at.format, isMarked ? format.definedMachine : format.usual)
  writeU64(slot, at.boot, metadata.bootNumber)
  writeU32(slot, at.term, metadata.hardState.term)
  slot.set(fromHex(metadata.incarnation)!, at.incarnation)
  if (metadata.clusterId !== null) {
    slot[at.founded] = 1
    slot.set(fromHex(metadata.clusterId)!, at.cluster)
  }
  const end = writeText(slot, writeText(slot, at.id, metadata.id), metadata.hardState.vote ?? '')
  writeU16(slot, at.length, writeLease(slot, writeStarts(slot, end, metadata), metadata))
  writeAcknowledged(slot, metadata.acknowledged, sequence)
}

/** Replaces only the last acknowledged log id in a written `slot`: a tenth of the cost of `writeMetadata`. */
export function writeAcknowledged(slot: Uint8Array, acknowledged: ChainedLogId, sequence: number): void {
  writeU64(slot, at.sequence, sequence)
  writeU32(slot, at.acknowledgedTerm, acknowledged.term)
  writeU64(slot, at.acknowledgedIndex, acknowledged.index)
  writeU32(slot, at.acknowledgedChain, acknowledged.chain)
  writeU32(slot, at.crc, crc32(slot.subarray(at.format, readU16(slot, at.length))))
}

/** Returns null for an unreadable slot. */
export function readMetadata(slot: Uint8Array): SlotContent {
  if (slot.length < at.id + 2) return null
  const length = readU16(slot, at.length)
  if (length < at.id || length > slot.length) return null
  if (crc32(slot.subarray(at.format, length)) !== readU32(slot, at.crc)) return null
  const isDefinedMachine = readU16(slot, at.format) === format.definedMachine
  if (!isDefinedMachine && readU16(slot, at.format) !== format.usual) return 'newer'
  const id = readText(slot, at.id)
  const vote = readText(slot, at.id + 1 + id.length)
  const end = at.id + 2 + id.length + vote.length
  return {
    sequence: readU64(slot, at.sequence),
    metadata: {
      id,
      incarnation: toHex(slot.subarray(at.incarnation, at.founded)),
      clusterId: slot[at.founded] === 1 ? toHex(slot.subarray(at.cluster, at.id)) : null,
      bootNumber: readU64(slot, at.boot),
      hardState: { term: readU32(slot, at.term), vote: vote === '' ? null : vote },
      acknowledged: {
        term: readU32(slot, at.acknowledgedTerm),
        index: readU64(slot, at.acknowledgedIndex),
        chain: readU32(slot, at.acknowledgedChain)
      },
      ...readStarts(slot.subarray(end, length)),
      ...(isDefinedMachine && { isDefinedMachine })
    }
  }
}

/** Returns the end of the slot. */
function writeStarts(slot: Uint8Array, start: number, { startIds, peerStarts, leaseMs }: Metadata): number {
  if (startIds.length + peerStarts.length + leaseMs === 0) return start
  assert(
    start + 2 + startIds.length * 4 + peerStarts.length * peerStartBytes <= slot.length,
    'the starts fit the slot',
    { start, own: startIds.length, peers: peerStarts.length }
  )
  let end = start
  slot[end++] = startIds.length
  for (const startId of startIds) {
    writeU32(slot, end, startId)
    end += 4
  }
  slot[end++] = peerStarts.length
  for (const { incarnation, boot, startId } of peerStarts) {
    slot.set(fromHex(incarnation)!, end)
    writeU32(slot, end + 8, boot)
    writeU32(slot, end + 12, startId)
    end += peerStartBytes
  }
  return end
}

/** Returns the end of the slot. */
function writeLease(slot: Uint8Array, start: number, { leaseMs }: Metadata): number {
  if (leaseMs === 0) return start
  assert(start + 2 <= slot.length, 'the lease fits the slot', { start, slot })
  writeU16(slot, start, leaseMs)
  return start + 2
}

/** @param bytes - The slot from the end of the vote on; empty in slots of earlier releases. */
function readStarts(bytes: Uint8Array): Pick<Metadata, 'startIds' | 'peerStarts' | 'leaseMs'> {
  if (bytes.length === 0) return { startIds: [], peerStarts: [], leaseMs: 0 }
  const startIds = Array.from({ length: bytes[0]! }, (_, at) => readU32(bytes, 1 + at * 4))
  const start = 1 + startIds.length * 4
  const peerStarts = Array.from({ length: bytes[start]! }, (_, number): PeerStart => {
    const from = start + 1 + number * peerStartBytes
    const incarnation = toHex(bytes.subarray(from, from + 8))
    return { incarnation, boot: readU32(bytes, from + 8), startId: readU32(bytes, from + 12) }
  })
  const end = start + 1 + peerStarts.length * peerStartBytes
  return { startIds, peerStarts, leaseMs: bytes.length < end + 2 ? 0 : readU16(bytes, end) }
}

/** Ids and member keys are ASCII. Returns the offset of the next field. */
function writeText(slot: Uint8Array, start: number, text: string): number {
  assert(text.length < 256 && start + 1 + text.length <= slot.length, 'the metadata of a node fits its slot', {
    start,
    length: text.length
  })
  slot[start] = text.length
  for (let offset = 0; offset < text.length; offset++) slot[start + 1 + offset] = text.charCodeAt(offset)
  return start + 1 + text.length
}

function readText(slot: Uint8Array, start: number): string {
  return String.fromCharCode(...slot.subarray(start + 1, start + 1 + slot[start]!))
}
