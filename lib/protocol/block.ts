// A block: consecutive records of one term, which the leader builds once and every node stores unchanged.
//
// A block is one value in LevelDB and one piece of an append, so disk and network are paid for by the block, not by the
// record. Its CRC starts from the CRC of the block before it. Two logs with the same chain value at an index are
// therefore equal up to that index, and a block that is corrupt, misplaced or from another history does not fit.
//
//    0  u32  length of the whole block
//    4  u16  format, 1
//    6  u16  group
//    8  u32  chain: CRC-32 of bytes 12 to the end, begun with the chain value of the block before
//   12  u32  term
//   16  u64  index of the first record
//   24  u32  number of records
//   28  u32  chain value of the block before
//   32       the records, back to back

import { assert } from '../base/assert.ts'
import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../base/bytes.ts'
import { crc32 } from '../base/checksum/crc32.ts'
import type { Block, ChainedLogId, Membership, Term } from '../raft/types.ts'
import { readMembership } from './membership.ts'
import { blockHeaderBytes, recordBytesMax, recordHeaderBytes, recordKind, recordOffset } from './record.ts'

export { blockHeaderBytes } from './record.ts'

const blockFormat = 1
/** Largest block, except for a single record that is larger. */
export const blockBytesMax = 262_144
export const blockRecordsMax = 65_536
/** The memory of a block beside its bytes: its object, its buffer, and what the allocator adds to both. */
export const blockOverheadBytes = 448

export function memoryOfBlock({ bytes }: Block): number {
  return bytes.length + blockOverheadBytes
}

const blockOffset = { length: 0, format: 4, group: 6, chain: 8, term: 12, first: 16, count: 24, previous: 28 } as const

/**
 * Stamps `proposals` with term, index and cluster time, and joins them into a block that follows `previous`. The
 * proposals are copied, so the caller may reuse their buffers.
 */
export function cutBlock(
  group: number,
  term: Term,
  previous: ChainedLogId,
  time: number,
  proposals: readonly Uint8Array[]
): Block {
  let length = blockHeaderBytes
  for (const proposal of proposals) length += proposal.length
  const bytes = Buffer.allocUnsafeSlow(length)
  const first = previous.index + 1
  let at = blockHeaderBytes
  let index = first
  for (const proposal of proposals) {
    bytes.set(proposal, at)
    const end = at + proposal.length
    writeU16(bytes, at + recordOffset.group, group)
    writeU32(bytes, at + recordOffset.term, term)
    writeU64(bytes, at + recordOffset.index, index)
    writeU64(bytes, at + recordOffset.time, time)
    writeU32(bytes, at + recordOffset.crc, crc32(bytes.subarray(at + recordOffset.term, end)))
    at = end
    index++
  }
  writeU32(bytes, blockOffset.length, length)
  writeU16(bytes, blockOffset.format, blockFormat)
  writeU16(bytes, blockOffset.group, group)
  writeU32(bytes, blockOffset.term, term)
  writeU64(bytes, blockOffset.first, first)
  writeU32(bytes, blockOffset.count, proposals.length)
  writeU32(bytes, blockOffset.previous, previous.chain)
  const chain = crc32(bytes.subarray(blockOffset.term), previous.chain)
  writeU32(bytes, blockOffset.chain, chain)
  const block = {
    group,
    first,
    count: proposals.length,
    term,
    previousChain: previous.chain,
    chain,
    bytes,
    membership: membershipOf(bytes, proposals.length)
  }
  assert(proposals.length > 0 && proposals.length <= blockRecordsMax, 'a block has between 1 and 65,536 records', {
    count: proposals.length
  })
  return block
}

/**
 * Reads the block that fills `bytes` exactly; null unless all its lengths, numbers and checksums agree. The chain
 * covers the CRCs of the records, which are verified only when a record is read alone.
 */
export function readBlock(bytes: Uint8Array): Block | null {
  if (bytes.length < blockHeaderBytes + recordHeaderBytes) return null
  if (readU32(bytes, blockOffset.length) !== bytes.length || readU16(bytes, blockOffset.format) !== blockFormat)
    return null
  const previousChain = readU32(bytes, blockOffset.previous)
  const chain = readU32(bytes, blockOffset.chain)
  if (crc32(bytes.subarray(blockOffset.term), previousChain) !== chain) return null
  const first = readU64(bytes, blockOffset.first)
  const count = readU32(bytes, blockOffset.count)
  const term = readU32(bytes, blockOffset.term)
  if (count === 0 || count > blockRecordsMax || first === 0 || !Number.isSafeInteger(first + count)) return null
  if (!recordsFit(bytes, first, count)) return null
  let membership: Membership | null
  try {
    membership = membershipOf(bytes, count)
  } catch {
    return null
  }
  return { group: readU16(bytes, blockOffset.group), first, count, term, previousChain, chain, bytes, membership }
}

/** Offsets of the records of a block in order, followed by the length of the block. */
export function recordOffsets(block: Block): number[] {
  const offsets = []
  let at = blockHeaderBytes
  for (let number = 0; number < block.count; number++) {
    offsets.push(at)
    at += readU32(block.bytes, at)
  }
  offsets.push(at)
  return offsets
}

/**
 * True if the records fill the block exactly and their stamps agree with its header, including the group, which no CRC
 * covers.
 */
function recordsFit(bytes: Uint8Array, first: number, count: number): boolean {
  const term = readU32(bytes, blockOffset.term)
  const group = readU16(bytes, blockOffset.group)
  let at = blockHeaderBytes
  for (let number = 0; number < count; number++) {
    if (at + recordHeaderBytes > bytes.length) return false
    const length = readU32(bytes, at)
    if (length < recordHeaderBytes || length > recordBytesMax || at + length > bytes.length) return false
    if (readU64(bytes, at + recordOffset.index) !== first + number) return false
    if (readU32(bytes, at + recordOffset.term) !== term || readU16(bytes, at + recordOffset.group) !== group)
      return false
    at += length
  }
  return at === bytes.length
}

function membershipOf(bytes: Uint8Array, count: number): Membership | null {
  if (count !== 1 || bytes[blockHeaderBytes + recordOffset.kind] !== recordKind.membership) return null
  return readMembership(bytes.subarray(blockHeaderBytes + recordHeaderBytes))
}

/** The cluster time of the records of a block. */
export function clusterTimeOf(block: Block): number {
  return readU64(block.bytes, blockHeaderBytes + recordOffset.time)
}
