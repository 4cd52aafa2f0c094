// Reads a table. The index and the filter are read at the first use and stay in memory; blocks are read when needed.
import { readU32 } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { type RowBlock, rowAtOrAfter, rowStart } from './block.ts'
import type { BlockCache, CachedBlocks } from './block-cache.ts'
import { mayContain } from './bloom-filter.ts'
import { compareToKey, deletionLength, rowHeaderBytes, valueLengthAt } from './row.ts'
import type { FileReader, TableDirectory } from './table-directory.ts'
import {
  blockTailBytes,
  checksum,
  corruptTable,
  rowOffsetBytes,
  sharedBlockBytesMax,
  tableName
} from './table-format.ts'
import { readFrom, readPart, readTail, type TableTail, tableReadError } from './table-tail.ts'

interface Contents extends TableTail {
  readonly file: FileReader
}

/** Consecutive blocks of a table that were fetched with one read. */
export interface BlockSpan {
  readonly bytes: Buffer
  readonly first: number
  /** Number of the block after the last. */
  readonly end: number
  /** Why the blocks could not be read; null if they were. */
  readonly error: StrettoError | null
}

const lookupBytesMin = 16_384
const nothing = Buffer.alloc(0)

export type BlockMemory = Pick<BlockCache, 'allocate'>

/** Memory for a reader that is done with its blocks before it reads others. */
export class ReusedMemory implements BlockMemory {
  #buffer = nothing

  allocate(length: number): Buffer {
    if (length > this.#buffer.length) this.#buffer = Buffer.allocUnsafeSlow(Math.max(length, lookupBytesMin))
    return this.#buffer.subarray(0, length)
  }
}

/** For lookups of single keys: of a block they need one row, so it does not take the place of others in the cache. */
const lookupMemory = new ReusedMemory()

/** One immutable table file of the tree. */
export class SortedTable {
  readonly number: number
  readonly #directory: TableDirectory
  #contents: Contents | null = null
  #users = 0
  readonly #cached: CachedBlocks = new Map()
  /** The table cannot be read at all. */
  #fault: StrettoError | null = null
  #corruption: StrettoError | null = null

  constructor(directory: TableDirectory, number: number) {
    this.#directory = directory
    this.number = number
  }

  get blocks(): number {
    return this.#open().index.blocks
  }

  /** Corruption that a copy has made good; null for none. */
  get corruption(): StrettoError | null {
    return this.#corruption
  }

  /** Each call needs one of `release`. */
  retain(): void {
    this.#users++
  }

  /** True if this was the last user: the file is then closed. */
  release(): boolean {
    this.#users--
    if (this.#users > 0) return false
    this.#contents?.file.close()
    this.#contents = null
    this.#cached.clear()
    return true
  }

  /**
   * The value of the key, copied; null if this table deletes it, undefined if it does not contain it.
   * `cache` may keep its block.
   * @throws StrettoError CORRUPT; UNAVAILABLE if the disk refuses to read
   */
  get(key: Buffer, hash: number, cache: BlockCache | null = null): Buffer | null | undefined {
    const { filter, index } = this.#open()
    if (!mayContain(filter, hash)) return undefined
    const number = index.find(key)
    if (number < 0) return undefined
    const block =
      this.cached(number) ?? this.#lookUp(number, cache?.keepsLookup(this.number, number) === true ? cache : null)
    const row = rowAtOrAfter(block, key)
    if (row === block.rows) return undefined
    const { bytes } = block
    const start = rowStart(block, row)
    if (compareToKey(bytes, start, key) !== 0) return undefined
    const keyEnd = start + rowHeaderBytes + key.length
    const valueLength = valueLengthAt(bytes, start)
    if (valueLength === deletionLength) return null
    const value = Buffer.allocUnsafe(valueLength)
    bytes.copy(value, 0, keyEnd, keyEnd + valueLength)
    return value
  }

  /** The last block that begins at or before the key; -1 if the key is before the first. */
  blockOf(key: Buffer): number {
    return this.#open().index.find(key)
  }

  /** How many blocks begin before the key. */
  blocksBefore(key: Buffer): number {
    const { index } = this.#open()
    const last = index.find(key)
    return last >= 0 && index.firstKey(last).equals(key) ? last : last + 1
  }

  /** The size of the blocks that begin in [from, to). */
  bytesBetween(from: Buffer, to: Buffer): number {
    return this.#open().index.bytesBetween(this.blocksBefore(from), this.blocksBefore(to))
  }

  /** The first key of the block, not copied. */
  firstKey(number: number): Buffer {
    return this.#open().index.firstKey(number)
  }

  /**
   * True if the indexes alone show that the block has a single row, and that one of the `newer` tables replaces it. A
   * large row begins a block, so its key is in the index of its table.
   */
  isReplaced(number: number, newer: readonly SortedTable[]): boolean {
    if (this.#open().index.bytesBetween(number, number + 1) <= sharedBlockBytesMax) return false
    const key = this.firstKey(number)
    return newer.some(table => {
      const block = table.blockOf(key)
      return block >= 0 && table.firstKey(block).equals(key)
    })
  }

  /** A block that is in the cache. */
  cached(number: number): RowBlock | undefined {
    const block = this.#cached.get(number)
    if (block !== undefined) block.recentlyRead = true
    return block
  }

  /**
   * Reads blocks from `first` up to but not including `end`: as many as fit into `bytesMax`, but at least one. They are
   * read into `memory` if it is given. The read ends before a block for which `isUnwanted` is true.
   */
  readForwards(
    first: number,
    end: number,
    bytesMax: number,
    memory: BlockMemory | null = null,
    isUnwanted: ((block: number) => boolean) | null = null
  ): BlockSpan {
    const { index } = this.#open()
    let last = first + 1
    while (last < end && index.bytesBetween(first, last + 1) <= bytesMax && isUnwanted?.(last) !== true) last++
    return this.#readSpan(first, last, first, memory)
  }

  /** Reads blocks that end before `end`, from `first` on at the earliest. */
  readBackwards(first: number, end: number, bytesMax: number, memory: BlockMemory | null): BlockSpan {
    const { index } = this.#open()
    let from = end - 1
    while (from > first && index.bytesBetween(from - 1, end) <= bytesMax) from--
    return this.#readSpan(from, end, end - 1, memory)
  }

  /**
   * Checks the CRC of a block, finds its parts and keeps it in `cache`. A corrupt block is read from its copy.
   * @throws StrettoError CORRUPT; UNAVAILABLE if the disk has refused to read it
   */
  block({ bytes, first, error }: BlockSpan, number: number, cache: BlockCache | null = null): RowBlock {
    const { index } = this.#open()
    const block = error === null ? this.#parse(bytes, index.bytesBetween(first, number), number) : null
    if (block !== null) {
      cache?.keep(this.#cached, number, block)
      return block
    }
    const corruption = error ?? corruptTable(this.number, `the block at byte ${index.offsets[number]}`)
    const copy = this.copy(number)
    if (copy === null) throw corruption
    this.#corruption ??= corruption
    return copy
  }

  /**
   * The copy of a block; null if it has none.
   * @throws StrettoError CORRUPT; UNAVAILABLE if the disk refuses to read
   */
  copy(number: number): RowBlock | null {
    const { file, index, copiesAt } = this.#open()
    const at = index.copyOf(number)
    if (at < 0) return null
    const bytes = Buffer.allocUnsafeSlow(index.bytesBetween(number, number + 1))
    const block = readFrom(file, bytes, copiesAt + at) < bytes.length ? null : this.#parse(bytes, 0, number)
    if (block === null) throw corruptTable(this.number, `the copy of the block at byte ${index.offsets[number]}`)
    return block
  }

  /**
   * Checks the part of the tail that is read only if the other one is corrupt.
   * @throws StrettoError CORRUPT
   */
  checkTail(): void {
    const { file, copiesAt } = this.#open()
    readPart(file, this.number, copiesAt)
  }

  #lookUp(number: number, cache: BlockCache | null): RowBlock {
    return this.block(this.#readSpan(number, number + 1, number, cache ?? lookupMemory), number, cache)
  }

  /** Null if the block that begins at `start` is corrupt. */
  #parse(bytes: Buffer, start: number, number: number): RowBlock | null {
    const { index } = this.#open()
    const end = start + index.bytesBetween(number, number + 1)
    const crcAt = end - rowOffsetBytes
    const crc = checksum(bytes.subarray(start, crcAt), this.number, index.offsets[number]!)
    if (end - start < blockTailBytes || crc !== readU32(bytes, crcAt)) return null
    const rows = readU32(bytes, end - blockTailBytes)
    return { bytes, start, rows, offsetsAt: end - blockTailBytes - rows * rowOffsetBytes, recentlyRead: false }
  }

  /** Reads only the block `wanted` if the disk refuses one of the others. */
  #readSpan(first: number, end: number, wanted: number, memory: BlockMemory | null): BlockSpan {
    const { file, index } = this.#open()
    const offset = index.offsets[first]!
    const length = index.bytesBetween(first, end)
    const bytes = memory?.allocate(length) ?? Buffer.allocUnsafeSlow(length)
    try {
      if (readFrom(file, bytes, offset) < length) throw corruptTable(this.number, 'its length')
      return { bytes, first, end, error: null }
    } catch (error) {
      if (end - first > 1) return this.#readSpan(wanted, wanted + 1, wanted, memory)
      return { bytes: nothing, first, end, error: error as StrettoError }
    }
  }

  #open(): Contents {
    if (this.#fault !== null) throw this.#fault
    this.#contents ??= this.#load()
    return this.#contents
  }

  #load(): Contents {
    const file = openTable(this.#directory, this.number)
    try {
      const tail = readTail(file, this.number)
      this.#corruption ??= tail.corruption
      return { ...tail, file }
    } catch (error) {
      file.close()
      // To look for the other part of the tail again takes long.
      if (error instanceof StrettoError && error.code === 'CORRUPT') this.#fault = error
      throw error
    }
  }
}

function openTable(directory: TableDirectory, number: number): FileReader {
  try {
    return directory.open(tableName(number))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw tableReadError(error)
    throw new StrettoError('CORRUPT', `a file of the state is missing: ${tableName(number)}`, { cause: error })
  }
}
