// The stream of bytes of a key-value snapshot, format 1: a header, rows of the state as they are on disk, and an end.
//
//    0  u16  format, 1
//    2  u16  kind of machine, 1 (2: saved whole, see `state/application/in-memory-snapshot.ts`)
//    4       the rows, in the order of their keys and the header row first, each as in a table (`storage/lsm/row.ts`):
//            u16 length of the key, u32 length of the value, the key, the value
//            u16 zero, u32 12: the end, which no row can look like
//            u64 number of rows
//            u32 CRC-32 of all before
//
// Each row carries its own CRC, which sender and receiver verify, so that disk corruption does not spread. The CRC at
// the end covers the bytes between the rows.

import { readU16, readU32, readU64, writeU32, writeU64 } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { rowHeaderBytes, writeRow } from '../lsm/row.ts'
import { isRowKey, ownerOfFormat, type RowPair, type StateOwner, stateHeaderKey, verifyRow } from './row-format.ts'

const streamFormat = 1
const keyValueKind = 1
const countBytes = 8
const endBytes = rowHeaderBytes + countBytes + 4
/** No valid row is larger: a greater length means corruption. */
const rowBytesMax = 268_435_456

export const streamHeader: Uint8Array = Uint8Array.of(0, streamFormat, 0, keyValueKind)

export function streamRow(key: Uint8Array, value: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(rowHeaderBytes + key.length + value.length)
  writeRow(bytes, 0, key, value)
  return bytes
}

/** Whose tables are in the stream that begins with these bytes. The format of its header row says so. */
export function ownerOfStream(begin: Uint8Array): StateOwner {
  const at = streamHeader.length + rowHeaderBytes + stateHeaderKey.length
  return begin.length >= at + 2 ? ownerOfFormat(readU16(begin, at)) : {}
}

/** `crc` covers everything before the end. */
export function streamEnd(rowCount: number, crc: number): Uint8Array {
  const end = new Uint8Array(endBytes)
  writeU32(end, 2, endBytes - rowHeaderBytes)
  writeU64(end, rowHeaderBytes, rowCount)
  const covered = end.subarray(0, rowHeaderBytes + countBytes)
  writeU32(end, covered.length, crc32(covered, crc))
  return end
}

/** Decodes a stream piece by piece and verifies each row. */
export class StreamReader {
  #bytes: Uint8Array = Buffer.alloc(0)
  #at = 0
  /** Pieces that follow `#bytes`, while they are too short for the next row. */
  #pieces: Uint8Array[] = []
  #wanted = streamHeader.length
  #length = 0
  #begun = false
  #ended = false
  #isApplication = false
  #rowCount = 0
  #crc = 0
  /** `#crc` covers `#bytes` up to here. */
  #countedTo = 0
  #previousKey: Uint8Array = Buffer.alloc(0)

  /** The whole stream has been received and verified. */
  get ended(): boolean {
    return this.#ended
  }

  /**
   * Adds a piece of the stream once `next` has returned null. It is read until `copyRemainder` is called, and not kept
   * longer.
   */
  push(piece: Uint8Array): void {
    this.#pieces.push(piece)
    this.#length += piece.length
    if (this.#length < this.#wanted) return
    this.#bytes = this.#pieces.length === 1 ? piece : Buffer.concat(this.#pieces)
    this.#pieces = []
    this.#at = 0
    this.#countedTo = 0
  }

  /** Copies the unread rest, after which the caller may reuse the pieces. */
  copyRemainder(): void {
    const piece = this.#pieces.pop()
    if (piece === undefined) {
      this.#count(this.#at)
      this.#length = this.#bytes.length - this.#at
    }
    const left = piece ?? this.#bytes.subarray(this.#at)
    if (left.length > 0) this.#pieces.push(new Uint8Array(left))
    this.#previousKey = new Uint8Array(this.#previousKey)
    this.#bytes = Buffer.alloc(0)
    this.#at = 0
    this.#countedTo = 0
  }

  /**
   * The next row as a view; null if more input is needed or the end is reached.
   * @throws StrettoError CORRUPT if the stream is corrupt, BAD_REQUEST if a newer release has written it
   */
  next(): RowPair | null {
    if (this.#pieces.length > 0 || (!this.#begun && !this.#begin())) return null
    const bytes = this.#bytes
    const at = this.#at
    if (this.#ended) {
      if (at < bytes.length) throw corruptSnapshotError('bytes follow the end')
      return null
    }
    if (this.#lacks(rowHeaderBytes)) return null
    const keyLength = readU16(bytes, at)
    const valueLength = readU32(bytes, at + 2)
    const length = rowHeaderBytes + keyLength + valueLength
    if (length > rowBytesMax || (keyLength === 0 && length !== endBytes))
      throw corruptSnapshotError('a row has an invalid length')
    if (this.#lacks(length)) return null
    this.#at += length
    if (keyLength === 0) {
      this.#end(at)
      return this.next()
    }
    const key = bytes.subarray(at + rowHeaderBytes, at + rowHeaderBytes + keyLength)
    const value = bytes.subarray(at + rowHeaderBytes + keyLength, at + length)
    this.#checkKey(key)
    verifyRow(key, value, this.#isApplication)
    if (this.#rowCount === 0) this.#isApplication = ownerOfFormat(readU16(value, 0)).isApplication === true
    this.#rowCount++
    return [key, value]
  }

  #begin(): boolean {
    if (this.#lacks(streamHeader.length)) return false
    const format = readU16(this.#bytes, 0)
    const kind = readU16(this.#bytes, 2)
    if (kind !== keyValueKind || format === 0) throw corruptSnapshotError('it does not belong to a key-value machine')
    if (format > streamFormat) {
      const text = `the snapshot is in format ${format}, and this version reads up to ${streamFormat}: use a newer version`
      throw new StrettoError('BAD_REQUEST', text)
    }
    this.#at = streamHeader.length
    this.#begun = true
    return true
  }

  #end(at: number): void {
    const crcAt = at + rowHeaderBytes + countBytes
    this.#count(crcAt)
    const whole = readU64(this.#bytes, at + rowHeaderBytes) === this.#rowCount
    if (!whole || readU32(this.#bytes, crcAt) !== this.#crc)
      throw corruptSnapshotError('the checksum at the end does not match')
    this.#countedTo = this.#at
    this.#wanted = 1
    this.#ended = true
  }

  /** The first row must be the header, and keys must ascend. */
  #checkKey(key: Uint8Array): void {
    const first = this.#rowCount === 0
    const fits = first ? Buffer.compare(key, stateHeaderKey) === 0 : Buffer.compare(this.#previousKey, key) < 0
    if (!fits || !isRowKey(key)) throw corruptSnapshotError('a row is out of order')
    this.#previousKey = key
  }

  #count(to: number): void {
    this.#crc = crc32(this.#bytes.subarray(this.#countedTo, to), this.#crc)
    this.#countedTo = to
  }

  /** True if fewer than `length` bytes are available. */
  #lacks(length: number): boolean {
    this.#wanted = length
    return this.#bytes.length - this.#at < length
  }
}

function corruptSnapshotError(what: string): StrettoError {
  return new StrettoError('CORRUPT', `the snapshot is corrupt: ${what}`)
}
