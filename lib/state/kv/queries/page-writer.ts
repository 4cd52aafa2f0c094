// Writes the page of a scan: a msgpack array of the revision and the entries, each as `packEntry` describes it. Entries
// are copied into the page from where they are on disk or in memory, without an object for each.
import { assert } from '../../../base/assert.ts'
import type { LeaseId } from '../../../protocol/kv/fields.ts'
import { loopBytesMax, token, writeNumber, writeSized, writeText } from '../../../protocol/msgpack-tokens.ts'
import type { RangeCursor } from '../../../storage/lsm/range-cursor.ts'
import { userKeyAt } from '../../../storage/rows/row-format.ts'
import type { EntryPage } from '../table/cursor.ts'
import { entryAt, entryValueLength, readRowNumber } from '../table/entry-row.ts'
import { readLeaseIdBytes } from '../table/lease-rows.ts'
import type { Version } from '../table/version.ts'
import { endEntry, entryToken } from './entry-encoding.ts'

const arrayHeaderBytes = 5
/** Free bytes before the page, for the header of the frame that carries it. */
export const reservedBytes = 16
/** What an entry takes besides key and value: about, and at most. */
const entryBytes = 28
const entryBytesMax = 1 + 5 + 5 + 4 * 9 + 1 + 20
/** The beginning of a page: its array and revision. */
const headerBytes = reservedBytes + arrayHeaderBytes + 9
/** Space for the first entries where their number is unknown. */
const firstBytes = 16_384

interface PageOptions {
  /** The first entry may be larger. */
  readonly bytesMax: number
  /** Infinity if unknown. */
  readonly entriesMax: number
  readonly keysOnly: boolean
}

/** Encodes entries into one page of a scan. */
export class PageWriter implements EntryPage {
  readonly #options: PageOptions
  #bytes = Buffer.allocUnsafe(headerBytes)
  #at = reservedBytes + arrayHeaderBytes
  #values = 1
  /** About how large the page is. */
  #size = 0
  /** Where the key of the last entry stands. */
  #keyStart = 0
  #keyEnd = 0
  /** What was copied from last, and its memory: `buffer` is a slow call, and many entries stand in one block. */
  #source: Uint8Array | null = null
  #sourceBuffer: ArrayBufferLike | null = null

  constructor(revision: number, options: PageOptions) {
    this.#options = options
    this.#at = writeNumber(this.#bytes, this.#at, revision)
  }

  get empty(): boolean {
    return this.#values === 1
  }

  /** The key of the last entry, as latin1 text. */
  get lastKey(): string {
    return this.#bytes.toString('latin1', this.#keyStart, this.#keyEnd)
  }

  addRow({ bytes, keyAt, valueAt, end }: RangeCursor): boolean {
    const keyStart = keyAt + userKeyAt
    const keyLength = valueAt - keyStart
    const length = entryValueLength(bytes, valueAt, end)
    if (!this.#begin(keyLength, length)) return false
    this.#copy(bytes, keyStart, keyLength, this.#keyStart)
    this.#end(
      bytes,
      valueAt + entryAt.value,
      length,
      readRowNumber(bytes, valueAt + entryAt.create),
      readRowNumber(bytes, valueAt + entryAt.mod),
      readRowNumber(bytes, valueAt + entryAt.version),
      readLeaseIdBytes(bytes, valueAt + entryAt.lease)
    )
    return true
  }

  addVersion(version: Version): boolean {
    assert(this.#options.keysOnly || version.holdsValue, 'values are loaded before they are sent')
    const { key, length } = version
    if (!this.#begin(key.length, length)) return false
    writeText(this.#bytes, this.#keyStart, key)
    this.#end(
      version.bytes,
      version.at,
      length,
      version.createRevision,
      version.modRevision,
      version.version,
      version.leaseId
    )
    return true
  }

  /** The page, after `reservedBytes` in its buffer; nothing can be added afterwards. */
  end(): Uint8Array {
    this.#bytes[reservedBytes] = token.array32
    this.#bytes.writeUInt32BE(this.#values, reservedBytes + 1)
    return this.#bytes.subarray(reservedBytes, this.#at)
  }

  /** Begins an entry and makes room for all of it; false if the page is full. The caller writes the key. */
  #begin(keyLength: number, valueLength: number): boolean {
    const length = keyLength + (this.#options.keysOnly ? 0 : valueLength)
    const size = this.#size + entryBytes + length
    if (!this.empty && size > this.#options.bytesMax) return false
    this.#size = size
    const at = this.#at
    const needed = at + entryBytesMax + length
    if (needed > this.#bytes.length) this.#grow(needed)
    this.#values++
    this.#bytes[at] = entryToken
    this.#keyStart = writeSized(this.#bytes, at + 1, token.bin8, keyLength)
    this.#keyEnd = this.#keyStart + keyLength
    return true
  }

  /** Writes what follows the key. */
  #end(
    from: Uint8Array,
    start: number,
    length: number,
    createRevision: number,
    modRevision: number,
    version: number,
    leaseId: LeaseId
  ): void {
    const bytes = this.#bytes
    let at = this.#keyEnd
    if (this.#options.keysOnly) bytes[at++] = token.null
    else {
      at = writeSized(bytes, at, token.bin8, length)
      this.#copy(from, start, length, at)
      at += length
    }
    at = writeNumber(bytes, at, createRevision)
    at = writeNumber(bytes, at, modRevision)
    at = writeNumber(bytes, at, version)
    this.#at = endEntry(bytes, this.#at, at, leaseId)
  }

  #copy(from: Uint8Array, start: number, length: number, at: number): void {
    const bytes = this.#bytes
    if (length <= loopBytesMax) {
      for (let offset = 0; offset < length; offset++) bytes[at + offset] = from[start + offset]!
      return
    }
    if (this.#source !== from) {
      this.#source = from
      this.#sourceBuffer = from.buffer
    }
    bytes.set(new Uint8Array(this.#sourceBuffer!, from.byteOffset + start, length), at)
  }

  #grow(needed: number): void {
    const { bytesMax, entriesMax } = this.#options
    // The others are probably about as large as the first.
    const first = entriesMax === Number.POSITIVE_INFINITY ? firstBytes : headerBytes + entriesMax * needed
    const wanted = this.empty ? first : 4 * this.#bytes.length
    // Small entries can take more than `#size` counts, and then many follow: the page is not copied for each of them.
    const least = this.empty ? needed : needed + (needed >>> 3)
    const larger = Buffer.allocUnsafeSlow(Math.max(least, Math.min(wanted, bytesMax + headerBytes + entryBytesMax)))
    larger.set(this.#bytes.subarray(0, this.#at))
    this.#bytes = larger
  }
}
