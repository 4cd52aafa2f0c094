// The format of a table: blocks of rows, followed by a tail with their index (`table-tail.ts`).
//
// Every byte is covered by a CRC-32. Each CRC is seeded with a number that depends on the table and the position, so a
// block from another table or another position is detected too.
import { crc32 } from '../../base/checksum/crc32.ts'
import { StrettoError } from '../../base/errors/errors.ts'

/** A block ends with the offset of each row, the number of rows, and its CRC. */
export const blockTailBytes = 8
export const rowOffsetBytes = 4
/** A longer block has a single row: rows share a block only up to 4 KiB, and a row is longer than its offset. */
export const sharedBlockBytesMax = 8_192
/** An entry of the index: u16 length of the first key of the block, u64 its offset, the key. */
export const indexHeaderBytes = 10
/** Added to the first byte of the offset if the tail contains a copy of the block. */
export const copiedFlag = 0x80
export const footerBytes = 48

export interface TableFooter {
  readonly indexAt: number
  readonly indexBytes: number
  readonly filterBytes: number
  readonly blocks: number
  readonly rows: number
  readonly deletions: number
  /** Where the last block ends. */
  readonly blocksEnd: number
}

const tableFormat = 1

export function tableName(number: number): string {
  return `${String(number).padStart(8, '0')}.table`
}

const tableNamePattern = /^\d{8,}\.table$/

export function isTableName(name: string): boolean {
  return tableNamePattern.test(name)
}

/** The CRC of the bytes at `offset` of a table. */
export function checksum(bytes: Uint8Array, table: number, offset: number): number {
  return crc32(bytes, (Math.imul(table, 0x9e3779b1) + offset) >>> 0)
}

export function writeFooter(footer: TableFooter, table: number, contentCrc: number): Buffer {
  const bytes = Buffer.alloc(footerBytes)
  bytes.writeUInt16BE(tableFormat, 4)
  bytes.writeBigUInt64BE(BigInt(footer.indexAt), 8)
  bytes.writeUInt32BE(footer.indexBytes, 16)
  bytes.writeUInt32BE(footer.filterBytes, 20)
  bytes.writeUInt32BE(footer.blocks, 24)
  bytes.writeUInt32BE(footer.rows, 28)
  bytes.writeUInt32BE(footer.deletions, 32)
  bytes.writeUInt32BE(contentCrc, 36)
  bytes.writeBigUInt64BE(BigInt(footer.blocksEnd), 40)
  bytes.writeUInt32BE(checksum(bytes.subarray(4), table, 0), 0)
  return bytes
}

/** @throws StrettoError CORRUPT */
export function readFooter(bytes: Buffer, table: number): TableFooter & { readonly contentCrc: number } {
  if (bytes.length !== footerBytes || bytes.readUInt32BE(0) !== checksum(bytes.subarray(4), table, 0)) {
    throw corruptTable(table, 'its end')
  }
  if (bytes.readUInt16BE(4) > tableFormat) {
    throw new StrettoError('BAD_REQUEST', 'a newer version of stretto has written this state; start that version')
  }
  return {
    indexAt: Number(bytes.readBigUInt64BE(8)),
    indexBytes: bytes.readUInt32BE(16),
    filterBytes: bytes.readUInt32BE(20),
    blocks: bytes.readUInt32BE(24),
    rows: bytes.readUInt32BE(28),
    deletions: bytes.readUInt32BE(32),
    contentCrc: bytes.readUInt32BE(36),
    blocksEnd: Number(bytes.readBigUInt64BE(40))
  }
}

export function corruptTable(table: number, what: string): StrettoError {
  return new StrettoError('CORRUPT', `the state is corrupt: ${what} in ${tableName(table)}`)
}
