// A block of a table in memory: rows in the order of their keys, and where each of them begins.
import { readU32 } from '../../base/bytes.ts'
import { compareToKey } from './row.ts'
import { rowOffsetBytes } from './table-format.ts'

export interface RowBlock {
  readonly bytes: Buffer
  readonly start: number
  readonly rows: number
  /** Where the offsets of the rows begin. */
  readonly offsetsAt: number
  /** Found in the cache since it last had to make room. */
  recentlyRead: boolean
}

export function rowStart({ bytes, start, offsetsAt }: RowBlock, row: number): number {
  return start + readU32(bytes, offsetsAt + row * rowOffsetBytes)
}

/** The first row of the block whose key is `key` or greater; the number of rows if there is none. */
export function rowAtOrAfter(block: RowBlock, key: Buffer): number {
  const { bytes, rows } = block
  let low = 0
  let high = rows
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compareToKey(bytes, rowStart(block, middle), key) < 0) low = middle + 1
    else high = middle
  }
  return low
}
