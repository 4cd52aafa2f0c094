// Reads the blocks of tables, and names the keys whose rows corrupt ones hide.
import { isDataLoss, isLostSector } from '../../base/errors/error-causes.ts'
import { type RowBlock, rowStart } from './block.ts'
import { treeLimits } from './limits.ts'
import { hasSoundValue, keyLengthAt, rowHeaderBytes, toBuffer } from './row.ts'
import { type CorruptRange, joinRanges, type MergeSection } from './section.ts'
import { SortedTable } from './table.ts'
import type { TableDirectory } from './table-directory.ts'
import { corruptTable } from './table-format.ts'

export interface CorruptRows {
  /** In the order of their keys; they do not overlap. */
  readonly ranges: readonly CorruptRange[]
  /** A block is corrupt, but its second copy is intact. The next merge rewrites the rows. */
  readonly copied: boolean
}

export const noCorruption: CorruptRows = { ranges: [], copied: false }

/**
 * Reads the sections and finds their corrupt ranges. With `checksums`, it also verifies the checksum of each value.
 * @throws StrettoError UNAVAILABLE if tables cannot be read right now
 */
export function* findCorruption(
  directory: TableDirectory,
  sections: readonly MergeSection[],
  checksums: boolean,
  { checkBytesMax } = treeLimits
): Generator<undefined, CorruptRows> {
  const ranges: CorruptRange[] = []
  let copied = false
  for (const section of sections) {
    const found: CorruptRange[] = []
    for (const number of section.tables) {
      const table = new SortedTable(directory, number)
      try {
        yield* readTable(table, section, { checksums, checkBytesMax }, found)
        copied ||= table.corruption !== null
      } finally {
        table.release()
      }
    }
    ranges.push(...joinRanges(found, section.tables))
  }
  return { ranges, copied }
}

function* readTable(
  table: SortedTable,
  section: MergeSection,
  { checksums, checkBytesMax }: { readonly checksums: boolean; readonly checkBytesMax: number },
  found: CorruptRange[]
): Generator<undefined, void> {
  const from = toBuffer(section.from ?? new Uint8Array(0))
  const to = toBuffer(section.to)
  const add = (error: unknown, first: Uint8Array, end: Uint8Array | null): void => {
    if (!isDataLoss(error)) throw error
    found.push({
      from: new Uint8Array(first),
      to: end && new Uint8Array(end),
      table: table.number,
      message: error.message,
      unread: isLostSector(error)
    })
  }
  let block: number
  let end: number
  try {
    block = Math.max(0, table.blockOf(from))
    end = to === null ? table.blocks : table.blocksBefore(to)
  } catch (error) {
    return add(error, from, to)
  }
  while (block < end) {
    const span = table.readForwards(block, end, checkBytesMax)
    for (; block < span.end; block++) {
      try {
        const rows = table.block(span, block)
        for (const key of checksums ? corruptRows(rows) : []) {
          const isInSection = Buffer.compare(key, from) >= 0 && (to === null || Buffer.compare(key, to) < 0)
          if (isInSection) add(corruptTable(table.number, 'a row'), key, keyAfter(key))
        }
      } catch (error) {
        const first = table.firstKey(block)
        add(error, Buffer.compare(first, from) < 0 ? from : first, block + 1 < end ? table.firstKey(block + 1) : to)
      }
    }
    yield
  }
}

/** The keys of the rows whose checksum does not fit: they were corrupt before the block was written. */
function* corruptRows(block: RowBlock): Generator<Buffer, void> {
  const { bytes, rows } = block
  for (let at = 0; at < rows; at++) {
    const row = rowStart(block, at)
    const key = row + rowHeaderBytes
    if (!hasSoundValue(bytes, row)) yield bytes.subarray(key, key + keyLengthAt(bytes, row))
  }
}

/** The first key behind this one. */
function keyAfter(key: Buffer): Buffer {
  return Buffer.concat([key, Buffer.alloc(1)])
}
