// The format of a row: u16 length of the key, u32 length of the value, the key, the value. It is the same in a batch
// and in a block, so that rows are copied without being decoded.

import { readU32 } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'

export const rowHeaderBytes = 6
/** In place of the length of the value: the row deletes the key. */
export const deletionLength = 0xffffffff

export function keyLengthAt(bytes: Uint8Array, row: number): number {
  return (bytes[row]! << 8) | bytes[row + 1]!
}

export function valueLengthAt(bytes: Uint8Array, row: number): number {
  return readU32(bytes, row + 2)
}

export function rowEnd(bytes: Uint8Array, row: number): number {
  const valueLength = valueLengthAt(bytes, row)
  return row + rowHeaderBytes + keyLengthAt(bytes, row) + (valueLength === deletionLength ? 0 : valueLength)
}

/** False if the value does not end with the CRC-32 of the key and of the value before it. */
export function hasSoundValue(bytes: Buffer, row: number): boolean {
  const valueLength = valueLengthAt(bytes, row)
  if (valueLength === deletionLength) return true
  const start = row + rowHeaderBytes
  const crcAt = rowEnd(bytes, row) - 4
  if (valueLength < 4) return false
  if (crc32(bytes.subarray(start, crcAt)) === readU32(bytes, crcAt)) return true
  return hasCrcWithoutKey(bytes.subarray(start + keyLengthAt(bytes, row), crcAt + 4))
}

/**
 * True if a value ends with a CRC that leaves out its key. Releases up to 0.3.0 wrote such rows on Node 20 and 22, when
 * the state machine of an application put an empty key or value. Those rows are sound.
 */
export function hasCrcWithoutKey(value: Uint8Array): boolean {
  const crcAt = value.length - 4
  return crc32(value.subarray(0, crcAt)) === readU32(value, crcAt)
}

/** A source of rows in order. After `next` has returned true, the current row begins at `row` of `bytes`. */
export interface RowSource {
  readonly bytes: Buffer
  readonly row: number
  /** @throws StrettoError CORRUPT */
  next(): boolean
}

/** Writes the row at `at` and gives its end. `value` null: the row deletes the key. */
export function writeRow(bytes: Buffer, at: number, key: Uint8Array, value: Uint8Array | null): number {
  const valueAt = writeRowKey(bytes, at, key, value === null ? deletionLength : value.length)
  if (value === null) return valueAt
  bytes.set(value, valueAt)
  return valueAt + value.length
}

/** Writes the header and the key of a row, and returns the offset of its value. */
export function writeRowKey(bytes: Buffer, at: number, key: Uint8Array, valueLength: number): number {
  bytes.writeUInt16BE(key.length, at)
  bytes.writeUInt32BE(valueLength, at + 2)
  bytes.set(key, at + rowHeaderBytes)
  return at + rowHeaderBytes + key.length
}

/** Below this length a loop is faster than a call of `Buffer.compare`. */
const loopBytesMax = 64

/** Compares the keys of two rows by their bytes: below 0, 0 or above 0. Their first `shared` bytes are equal. */
export function compareKeys(a: Buffer, aRow: number, b: Buffer, bRow: number, shared = 0): number {
  const aStart = aRow + rowHeaderBytes
  const bStart = bRow + rowHeaderBytes
  const aEnd = aStart + keyLengthAt(a, aRow)
  return compareSlices(a, aStart + shared, aEnd, b, bStart + shared, bStart + keyLengthAt(b, bRow))
}

export function compareToKey(bytes: Buffer, row: number, key: Buffer): number {
  const start = row + rowHeaderBytes
  return compareSlices(bytes, start, start + keyLengthAt(bytes, row), key, 0, key.length)
}

export function compareSlices(
  a: Buffer,
  aStart: number,
  aEnd: number,
  b: Buffer,
  bStart: number,
  bEnd: number
): number {
  const length = Math.min(aEnd - aStart, bEnd - bStart)
  if (length > loopBytesMax) return a.compare(b, bStart, bEnd, aStart, aEnd)
  for (let at = 0; at < length; at++) {
    const difference = a[aStart + at]! - b[bStart + at]!
    if (difference !== 0) return difference
  }
  return aEnd - aStart - (bEnd - bStart)
}

/** Wraps bytes as a `Buffer` without copying. A `Buffer` loses its class on the way to another thread. */
export function toBuffer(bytes: Uint8Array): Buffer
export function toBuffer(bytes: Uint8Array | null): Buffer | null
export function toBuffer(bytes: Uint8Array | null): Buffer | null {
  return bytes === null ? null : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}
