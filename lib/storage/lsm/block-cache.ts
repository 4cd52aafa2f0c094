// The blocks that were read last, bounded in bytes. They are read from disk into segments of memory, and the oldest
// segment is dropped first.
import type { RowBlock } from './block.ts'
import { blockTailBytes, rowOffsetBytes } from './table-format.ts'

const segmentBytesMin = 32_768
const segmentBytesMax = 1_048_576
/** Least number of segments in a full cache, so that one that is dropped is a small part of it. */
const segmentsMin = 16

/** Latest lookups that are known, about. */
const lookupsKnown = 4_096

/** The blocks of one table that are in the cache, by their number. */
export type CachedBlocks = Map<number, RowBlock>

interface Segment {
  readonly memory: Buffer
  filled: number
  readonly blocks: { readonly table: CachedBlocks; readonly number: number }[]
}

/** A cache of table blocks that evicts a whole segment at a time. */
export class BlockCache {
  readonly #bytesMax: number
  readonly #segmentBytes: number
  /** Oldest first. */
  readonly #segments: Segment[] = []
  #bytes = 0
  /** One of the latest lookups in each slot, as a hash of its block. */
  readonly #lookups = new Uint32Array(lookupsKnown)

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
    this.#segmentBytes = Math.min(segmentBytesMax, Math.ceil(bytesMax / segmentsMin))
  }

  /** Memory of the cache. */
  get bytes(): number {
    return this.#bytes
  }

  /** Memory to read blocks into. */
  allocate(length: number): Buffer {
    const newest = this.#segments.at(-1)
    const segment = newest !== undefined && newest.filled + length <= newest.memory.length ? newest : this.#add(length)
    const start = segment.filled
    segment.filled += length
    return segment.memory.subarray(start, segment.filled)
  }

  /**
   * True if this block was looked up recently. Caching on the first lookup would let scattered lookups in a large state
   * turn the cache over constantly, and that much memory outside the heap triggers full garbage collections.
   */
  keepsLookup(table: number, block: number): boolean {
    const hash = (Math.imul(table, 0x9e3779b1) + block) >>> 0
    const position = ((hash ^ (hash >>> 12)) >>> 0) % lookupsKnown
    const isKnown = this.#lookups[position] === hash
    this.#lookups[position] = hash
    return isKnown
  }

  /** Keeps a verified block, unless its memory belongs to no segment or to one that has been dropped. */
  keep(table: CachedBlocks, number: number, block: RowBlock): void {
    const segment = this.#segments.findLast(({ memory }) => memory.buffer === block.bytes.buffer)
    if (segment === undefined) return
    segment.blocks.push({ table, number })
    table.set(number, block)
  }

  #add(length: number): Segment {
    // A small state takes little memory.
    const wanted = Math.min(this.#segmentBytes, Math.max(segmentBytesMin, this.#bytes))
    const memory = Buffer.allocUnsafeSlow(Math.max(wanted, length))
    const segment: Segment = { memory, filled: 0, blocks: [] }
    this.#segments.push(segment)
    this.#bytes += memory.length
    const keptMax = (memory.length - length) / 2
    while (this.#bytes > this.#bytesMax && this.#segments.length > 1) this.#dropOldest(segment, keptMax)
    return segment
  }

  /** Blocks that have been read since are copied to the newest segment, until it has `keptMax` bytes. */
  #dropOldest(newest: Segment, keptMax: number): void {
    const { memory, blocks } = this.#segments.shift()!
    this.#bytes -= memory.length
    for (const { table, number } of blocks) {
      const block = table.get(number)
      if (block?.bytes.buffer !== memory.buffer) continue
      const { bytes, start, rows, offsetsAt, recentlyRead } = block
      const length = offsetsAt + rows * rowOffsetBytes + blockTailBytes - start
      if (!recentlyRead || newest.filled + length > keptMax) {
        table.delete(number)
        continue
      }
      const copy = newest.memory.subarray(newest.filled, newest.filled + length)
      bytes.copy(copy, 0, start, start + length)
      newest.filled += length
      newest.blocks.push({ table, number })
      table.set(number, { bytes: copy, start: 0, rows, offsetsAt: offsetsAt - start, recentlyRead: false })
    }
  }
}
