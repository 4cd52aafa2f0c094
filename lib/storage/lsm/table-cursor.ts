// Iterates over the rows of one table within a range, forwards or backwards.
import { type RowBlock, rowAtOrAfter, rowStart } from './block.ts'
import type { BlockCache } from './block-cache.ts'
import { type TreeLimits, treeLimits } from './limits.ts'
import type { RowSource } from './row.ts'
import { type BlockMemory, type BlockSpan, ReusedMemory, type SortedTable } from './table.ts'

export interface SortedTableRange {
  /** Null: from the first key on. */
  readonly from: Buffer | null
  /** Exclusive; null: up to the last key. */
  readonly to: Buffer | null
}

/** Decides whether a read error may be skipped. */
export type ReadErrorTest = (error: unknown) => boolean

export interface BlockReadOptions {
  /** Absent: reads the disk. */
  readonly cache?: BlockCache
  /**
   * Where the blocks are read to, instead of the cache. The bytes of a row are then valid until the next one is read.
   * With null, each read gets new memory.
   */
  readonly memory?: BlockMemory | null
  /**
   * The reader is done with each row before it moves. Once its reads have reached their full size, they reuse one
   * buffer instead of `memory`, so a long pass neither evicts the cache nor allocates memory.
   */
  readonly keepsNoRows?: boolean
  /** Skips the blocks whose read fails with such an error. Older rows with the same keys may appear in their place. */
  readonly passes?: ReadErrorTest
  /** Newer tables that are merged with this one. Large rows that they replace are left out, and are not even read. */
  readonly newer?: readonly SortedTable[]
  readonly limits?: TreeLimits
}

const nothing = Buffer.alloc(0)

/** A cursor over one sorted table. */
export class TableCursor implements RowSource {
  bytes: Buffer = nothing
  row = 0
  readonly #table: SortedTable
  readonly #range: SortedTableRange
  readonly #reverse: boolean
  readonly #cache: BlockCache | null
  #memory: BlockMemory | null
  readonly #keepsNoRows: boolean
  readonly #passes: ReadErrorTest
  readonly #isReplaced: ((block: number) => boolean) | null
  /** The blocks of the range that have not been entered yet: from the first up to but not including the second. */
  #firstBlock: number
  #endBlock: number
  /** Only these two blocks may hold rows outside of the range; -1 for none. */
  readonly #fromBlock: number
  readonly #toBlock: number
  #span: BlockSpan | null = null
  #readBytes: number
  readonly #readBytesMax: number
  #block: RowBlock | null = null
  /** The rows of the current block that are still to come. */
  #firstRow = 0
  #endRow = 0

  constructor(table: SortedTable, range: SortedTableRange, reverse: boolean, options: BlockReadOptions = {}) {
    const { cache = null, memory = cache, passes = () => false, newer, limits = treeLimits } = options
    this.#readBytes = limits.readBytesMin
    this.#readBytesMax = limits.readBytesMax
    this.#cache = cache
    this.#memory = memory
    this.#keepsNoRows = options.keepsNoRows === true
    this.#table = table
    this.#range = range
    this.#reverse = reverse
    this.#passes = passes
    this.#isReplaced = newer === undefined ? null : block => table.isReplaced(block, newer)
    const [first, end] = this.#blocksOf(range)
    this.#firstBlock = first
    this.#endBlock = end
    this.#fromBlock = range.from === null ? -1 : this.#firstBlock
    this.#toBlock = range.to === null ? -1 : this.#endBlock - 1
  }

  next(): boolean {
    while (this.#firstRow >= this.#endRow) {
      if (this.#firstBlock >= this.#endBlock) return false
      this.#enterBlock()
    }
    this.row = rowStart(this.#block!, this.#reverse ? --this.#endRow : this.#firstRow++)
    return true
  }

  /** None of a table that is lost as a whole and passed. */
  #blocksOf({ from, to }: SortedTableRange): readonly [first: number, end: number] {
    const table = this.#table
    try {
      const first = from === null ? 0 : Math.max(0, table.blockOf(from))
      return [first, to === null ? table.blocks : table.blocksBefore(to)]
    } catch (error) {
      if (this.#passes(error)) return [0, 0]
      throw error
    }
  }

  #enterBlock(): void {
    const { from, to } = this.#range
    const number = this.#reverse ? --this.#endBlock : this.#firstBlock++
    if (this.#isReplaced?.(number) === true) return
    const block = this.#read(number)
    if (block === null) return
    this.#block = block
    this.bytes = block.bytes
    this.#firstRow = number === this.#fromBlock ? rowAtOrAfter(block, from!) : 0
    this.#endRow = number === this.#toBlock ? rowAtOrAfter(block, to!) : block.rows
  }

  /** Null for a corrupt block that is passed. */
  #read(number: number): RowBlock | null {
    const cached = this.#cache === null ? undefined : this.#table.cached(number)
    if (cached !== undefined) return cached
    try {
      return this.#table.block(this.#spanWith(number), number, this.#cache)
    } catch (error) {
      if (this.#passes(error)) return null
      throw error
    }
  }

  #spanWith(number: number): BlockSpan {
    let span = this.#span
    if (span === null || number < span.first || number >= span.end) {
      span = this.#reverse
        ? this.#table.readBackwards(this.#firstBlock, number + 1, this.#readBytes, this.#memory)
        : this.#table.readForwards(number, this.#endBlock, this.#readBytes, this.#memory, this.#isReplaced)
      this.#span = span
      if (this.#readBytes < this.#readBytesMax) {
        this.#readBytes = Math.min(this.#readBytesMax, 2 * this.#readBytes)
        if (this.#keepsNoRows && this.#readBytes === this.#readBytesMax) this.#memory = new ReusedMemory()
      }
    }
    return span
  }
}
