// The tail of a table, which locates its rows. It has two parts that share no sector of the disk.
//
// The first part is the index of the blocks. The second has copies of the blocks that every start needs, the index
// again, and a Bloom filter. Each part ends with a footer. One corrupt sector therefore loses no more than the rows in
// it: the index is read from the other part, and a copied block from its copy.
import { readU32 } from '../../base/bytes.ts'
import { isError, StrettoError } from '../../base/errors/errors.ts'
import { keyLengthAt } from './row.ts'
import type { FileReader } from './table-directory.ts'
import {
  checksum,
  copiedFlag,
  corruptTable,
  footerBytes,
  indexHeaderBytes,
  readFooter,
  type TableFooter,
  writeFooter
} from './table-format.ts'

/** The unit in which disks lose data. */
export const sectorBytes = 4096
/** A Bloom filter that lets every key pass. */
const openFilter = Uint8Array.of(0xff)

interface TailParts extends Pick<TableFooter, 'blocks' | 'rows' | 'deletions' | 'blocksEnd'> {
  readonly table: number
  readonly index: Buffer
  readonly filter: Uint8Array
  /** In the order of the blocks. */
  readonly copies: readonly Buffer[]
}

export interface TableTail {
  readonly index: RowBlockIndex
  readonly filter: Uint8Array
  /** Where the copies of blocks begin. */
  readonly copiesAt: number
  /** Why the first part was read in place of the second; null if it was not. */
  readonly corruption: StrettoError | null
}

export function writeTail({ table, index, filter, copies, ...rest }: TailParts): Buffer {
  const end = firstPartEnd(rest.blocksEnd, index.length)
  const padding = Buffer.alloc(end - rest.blocksEnd - index.length - footerBytes)
  const first = writePart(table, { ...rest, indexAt: rest.blocksEnd, indexBytes: index.length, filterBytes: 0 }, [
    index,
    padding
  ])
  let indexAt = end
  for (const copy of copies) indexAt += copy.length
  const footer = { ...rest, indexAt, indexBytes: index.length, filterBytes: filter.length }
  return Buffer.concat([...first, ...copies, ...writePart(table, footer, [index, filter])])
}

function writePart(table: number, footer: TableFooter, pieces: readonly Uint8Array[]): readonly Uint8Array[] {
  const content = Buffer.concat(pieces)
  return [content, writeFooter(footer, table, checksum(content, table, footer.indexAt))]
}

/** The second part begins with a sector. */
function firstPartEnd(blocksEnd: number, indexBytes: number): number {
  return Math.ceil((blocksEnd + indexBytes + footerBytes) / sectorBytes) * sectorBytes
}

/** @throws StrettoError CORRUPT; UNAVAILABLE if the disk refuses to read */
export function readTail(file: FileReader, table: number): TableTail {
  try {
    return readPart(file, table, file.size)
  } catch (error) {
    const corruption = error as StrettoError
    const first = corruption.code === 'BAD_REQUEST' ? null : readFirstPart(file, table)
    if (first === null) throw corruption
    return { ...first, filter: openFilter, corruption }
  }
}

/** Null if it is corrupt too. Its footer is searched for, since only the other part leads to it. */
function readFirstPart(file: FileReader, table: number): TableTail | null {
  for (let end = Math.floor(file.size / sectorBytes) * sectorBytes; end > 0; end -= sectorBytes) {
    try {
      return readPart(file, table, end)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
    }
  }
  return null
}

/**
 * The part of the tail that ends at `end`.
 * @throws StrettoError CORRUPT; UNAVAILABLE if the disk refuses to read
 */
export function readPart(file: FileReader, table: number, end: number): TableTail {
  const footerAt = end - footerBytes
  const { indexAt, indexBytes, filterBytes, blocks, blocksEnd, contentCrc } = readFooter(
    readBytes(file, table, footerAt, footerBytes),
    table
  )
  const content = readBytes(file, table, indexAt, footerAt - indexAt)
  if (checksum(content, table, indexAt) !== contentCrc) throw corruptTable(table, 'its index')
  return {
    index: new RowBlockIndex(content.subarray(0, indexBytes), blocks, blocksEnd),
    filter: content.subarray(indexBytes, indexBytes + filterBytes),
    copiesAt: firstPartEnd(blocksEnd, indexBytes),
    corruption: null
  }
}

function readBytes(file: FileReader, table: number, offset: number, length: number): Buffer {
  if (offset < 0 || length < 0) throw corruptTable(table, 'its length')
  const bytes = Buffer.allocUnsafeSlow(length)
  if (readFrom(file, bytes, offset) < length) throw corruptTable(table, 'its length')
  return bytes
}

/** @throws StrettoError UNAVAILABLE if the disk refuses to read; the same read may succeed later */
export function readFrom(file: FileReader, into: Buffer, offset: number): number {
  try {
    return file.read(into, offset)
  } catch (error) {
    throw tableReadError(error)
  }
}

export function tableReadError(error: unknown): StrettoError {
  const reason = isError(error) ? error.message : String(error)
  return new StrettoError('UNAVAILABLE', `the state cannot be read: ${reason}`, { fate: 'unknown', cause: error })
}

/** The index of a table in memory: the first key of each block, and where the block begins. */
class RowBlockIndex {
  /** Where each block begins in the file, and the end of the last. */
  readonly offsets: Float64Array
  readonly #bytes: Buffer
  /** Where the entry of each block begins in `#bytes`. */
  readonly #entries: Uint32Array

  /** @param end - The end of the last block. */
  constructor(bytes: Buffer, blocks: number, end: number) {
    this.#bytes = bytes
    this.#entries = new Uint32Array(blocks)
    this.offsets = new Float64Array(blocks + 1)
    let at = 0
    for (let block = 0; block < blocks; block++) {
      this.#entries[block] = at
      this.offsets[block] = (readU32(bytes, at + 2) & 0x7fff_ffff) * 0x1_0000_0000 + readU32(bytes, at + 6)
      at += indexHeaderBytes + keyLengthAt(bytes, at)
    }
    this.offsets[blocks] = end
  }

  get blocks(): number {
    return this.#entries.length
  }

  /**
   * Returns the size of the blocks from `first` up to but not including `end`, as an integer, although
   * `offsets` holds doubles.
   */
  bytesBetween(first: number, end: number): number {
    return (this.offsets[end]! - this.offsets[first]!) | 0
  }

  /** Where the copy of the block begins among the copies; -1 if there is none. */
  copyOf(block: number): number {
    if (!this.#isCopied(block)) return -1
    let at = 0
    for (let each = 0; each < block; each++) {
      if (this.#isCopied(each)) at += this.bytesBetween(each, each + 1)
    }
    return at
  }

  #isCopied(block: number): boolean {
    return (this.#bytes[this.#entries[block]! + 2]! & copiedFlag) !== 0
  }

  /** The first key of the block, not copied. */
  firstKey(block: number): Buffer {
    const entry = this.#entries[block]!
    const start = entry + indexHeaderBytes
    return this.#bytes.subarray(start, start + keyLengthAt(this.#bytes, entry))
  }

  /** The last block that begins at or before the key; -1 if the key is before the first. */
  find(key: Buffer): number {
    const bytes = this.#bytes
    let low = 0
    let high = this.#entries.length
    // What the key shares with the keys at both ends, it shares with all between them: that is not compared again.
    let sharedLow = 0
    let sharedHigh = 0
    while (low < high) {
      const middle = (low + high) >>> 1
      const entry = this.#entries[middle]!
      const start = entry + indexHeaderBytes
      const entryLength = keyLengthAt(bytes, entry)
      const length = Math.min(entryLength, key.length)
      let at = Math.min(sharedLow, sharedHigh)
      while (at < length && bytes[start + at] === key[at]) at++
      const order = at < length ? bytes[start + at]! - key[at]! : entryLength - key.length
      if (order <= 0) {
        low = middle + 1
        sharedLow = at
      } else {
        high = middle
        sharedHigh = at
      }
    }
    return low - 1
  }
}
