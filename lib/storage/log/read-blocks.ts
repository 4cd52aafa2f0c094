// Reads and verifies blocks of the log: by their keys where the block index has them, else by a search in LevelDB.
import { equalBytes } from '../../base/bytes.ts'
import type { Done } from '../../base/env.ts'
import { blockOverheadBytes, readBlock } from '../../protocol/block.ts'
import { type Block, endOfBlock, type Index, lastIndexOf } from '../../raft/types.ts'
import {
  blockBound,
  blockKey,
  describeBlockInfo,
  type LogBlockIndex,
  readBlockKey,
  readIndexedBlock
} from './block-index.ts'
import { corruptError, logReadError } from './errors.ts'
import { type Level, readAheadBytesMax, toCallback } from './leveldb.ts'

/** The blocks from the one with `from` on, up to `bytesMax` but at least one, and none after `upTo`. */
interface BlockRange {
  readonly from: Index
  readonly upTo: Index
  readonly bytesMax: number
}

/** Verifies what was read against the index, which must still have these records. Returns CORRUPT if they differ. */
export type VerifyBlocks = () => readonly Block[] | Error

type Row = readonly [key: Uint8Array, value: Uint8Array]

const blocksMaxLeast = 256

/** The index may change during the read, so the caller decides whether the result is still worth verifying. */
export function readBlocks(level: Level, blockIndex: LogBlockIndex, range: BlockRange, done: Done<VerifyBlocks>): void {
  // Small blocks take more memory than bytes.
  const blocksMax = Math.max(blocksMaxLeast, Math.floor(range.bytesMax / blockOverheadBytes))
  const read = blockIndex.isSpan(blockIndex.rowOf(range.from)) ? searchBlocks : getBlocks
  read(level, blockIndex, range, blocksMax, (error, verify) => done(error && logReadError('the log', error), verify))
}

function getBlocks(
  level: Level,
  blockIndex: LogBlockIndex,
  { from, upTo, bytesMax }: BlockRange,
  blocksMax: number,
  done: Done<VerifyBlocks>
): void {
  const keys: Uint8Array[] = []
  const firstRow = blockIndex.rowOf(from)
  let { chain } = blockIndex.beforeOf(firstRow)
  let bytes = 0
  for (let row = firstRow; row < blockIndex.end && blockIndex.idOf(row).index <= upTo; row++) {
    bytes += blockIndex.infoOf(row).length
    if (row > firstRow && (bytes > bytesMax || keys.length === blocksMax || blockIndex.isSpan(row))) break
    keys.push(blockIndex.keyOf(row))
  }
  toCallback(level.getMany(keys), (error, values) =>
    done(error, () => {
      const blocks: Block[] = []
      for (const [number, key] of keys.entries()) {
        const block = readIndexedBlock(key, chain, values[number])
        if (block === null) return corruptError(`${describeBlockInfo(readBlockKey(key)!)} is corrupt on disk`)
        blocks.push(block)
        chain = block.chain
      }
      return blocks
    })
  )
}

function searchBlocks(
  level: Level,
  blockIndex: LogBlockIndex,
  range: BlockRange,
  blocksMax: number,
  done: Done<VerifyBlocks>
): void {
  const { from, upTo, bytesMax } = range
  const { first } = blockIndex.infoOf(blockIndex.rowOf(from))
  const upToFrom = { gte: blockBound(first), lt: blockBound(from + 1), reverse: true, limit: 1, fillCache: false }
  toCallback(level.iterator(upToFrom).all(), (error, found) => {
    const [gte, value] = (error === null ? found[0] : undefined) ?? []
    if (gte === undefined || value!.length >= bytesMax) return done(error, () => verifyFound(blockIndex, range, found))
    const highWaterMarkBytes = Math.min(bytesMax, readAheadBytesMax)
    const rows = level.iterator({ gte, lt: blockBound(upTo + 1), highWaterMarkBytes, fillCache: false })
    toCallback(rows.nextv(Math.min(blocksMax, readAheadBytesMax)), (error, found) =>
      toCallback(rows.close(), failed => done(error ?? failed, () => verifyFound(blockIndex, range, found)))
    )
  })
}

/**
 * Returns the blocks up to the first row that does not continue them. The next read begins there with a search of its
 * own, and so passes a row that has merely reappeared beside the right one.
 */
function verifyFound(blockIndex: LogBlockIndex, range: BlockRange, rows: readonly Row[]): readonly Block[] | Error {
  const blocks: Block[] = []
  let bytes = 0
  for (const row of rows) {
    const previous = blocks.at(-1)
    bytes += row[1].length
    if (previous !== undefined && bytes > range.bytesMax) break
    const block = blockIn(blockIndex, row, previous)
    if (block === null || lastIndexOf(block) < range.from) break
    blocks.push(block)
  }
  return blocks.length === 0 ? missingError(range.from) : blocks
}

/**
 * Within a span, the index knows only the term of a block. That is enough to tell it from one of another history, since
 * a leader writes one record for each index in its term.
 */
function blockIn(blockIndex: LogBlockIndex, [key, value]: Row, previous: Block | undefined): Block | null {
  const block = readBlock(value)
  if (block === null || !equalBytes(blockKey(block), key)) return null
  if (previous !== undefined && block.first !== lastIndexOf(previous) + 1) return null
  const { chain = block.previousChain } = previous ?? blockIndex.idAt(block.first - 1) ?? {}
  return block.previousChain === chain && blockIndex.holds(endOfBlock(block)) ? block : null
}

function missingError(index: Index): Error {
  return corruptError(`the block of the record ${index} is corrupt or missing on disk`)
}
