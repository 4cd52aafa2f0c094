// The summary of a log: the rows of its block index for the old blocks, so that a start need not read their keys.
//
//    0  u32  CRC-32 of bytes 4 to the end
//    4  u16  format, 1
//    6       rows of 32 bytes (`block-index.ts`), without a gap
//
// The summary is only a shortcut. Releases that do not know it leave it as it is while they change the log, so a start
// uses it only if the block after it continues its chain value, which covers all earlier blocks.

import { concatBytes, readU16, readU32, writeU16, writeU32 } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'
import type { Done } from '../../base/env.ts'
import { readBlock } from '../../protocol/block.ts'
import type { ChainedLogId, Index } from '../../raft/types.ts'
import { blockBound, LogBlockIndex, type SpanLimits, summaryKey } from './block-index.ts'
import { type Level, toCallback } from './leveldb.ts'

const format = 1
const at = { crc: 0, format: 4, rows: 6 } as const

export interface SummaryLimits {
  /**
   * The summary is written again after this many blocks or bytes, whose keys a start may have to read. Each time,
   * LevelDB rewrites about one table of 8 MiB, because the key of the summary is out of order.
   */
  readonly afterBlocks: number
  readonly afterBytes: number
  readonly span: SpanLimits
}

const summaryLimits: SummaryLimits = {
  afterBlocks: 8_192,
  afterBytes: 134_217_728,
  span: { blocksMax: 1_024, bytesMax: 524_288 }
}

/** Condenses the blocks that end before `limit` if there are enough for a new summary, and then returns true. */
export function condenseIfDue(blockIndex: LogBlockIndex, limit: Index, limits = summaryLimits): boolean {
  const { blocks, bytes } = blockIndex.uncondensedBefore(limit)
  if (blocks < limits.afterBlocks && bytes < limits.afterBytes) return false
  blockIndex.condense(limit, limits.span)
  return true
}

export function writeSummary(rows: Uint8Array): Uint8Array {
  const bytes = concatBytes([new Uint8Array(at.rows), rows])
  writeU16(bytes, at.format, format)
  writeU32(bytes, at.crc, crc32(bytes.subarray(at.format)))
  return bytes
}

/**
 * Returns the index of the log after `base` as far as the summary reaches, but with no record from `limit` on. Returns
 * null if there is no summary that belongs to this log. Reading the keys then finds and reports any fault.
 */
export function readSummary(
  level: Level,
  base: ChainedLogId,
  limit: Index,
  done: (blockIndex: LogBlockIndex | null) => void
): void {
  toCallback(level.get(summaryKey()), (error, bytes) => {
    const blockIndex = error || bytes === undefined ? null : parseSummary(bytes, base, limit)
    if (blockIndex === null) return done(null)
    isContinued(level, blockIndex.tail, (error, isOwn) => done(error === null && isOwn ? blockIndex : null))
  })
}

/** Null if the bytes are corrupt, or describe no block after `base`. */
export function parseSummary(bytes: Uint8Array, base: ChainedLogId, limit: Index): LogBlockIndex | null {
  if (bytes.length < at.rows || crc32(bytes.subarray(at.format)) !== readU32(bytes, at.crc)) return null
  return readU16(bytes, at.format) === format ? LogBlockIndex.fromRows(base, bytes.subarray(at.rows), limit) : null
}

function isContinued(level: Level, { index, chain }: ChainedLogId, done: Done<boolean>): void {
  const range = { gte: blockBound(index + 1), lt: blockBound(index + 2), limit: 1, fillCache: false }
  toCallback(level.iterator(range).all(), (error, rows) => {
    const value = error === null ? rows[0]?.[1] : undefined
    done(error, value !== undefined && readBlock(value)?.previousChain === chain)
  })
}
