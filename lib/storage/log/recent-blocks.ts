// The most recent blocks of the log, in memory: replication and apply usually read those.
import { memoryOfBlock } from '../../protocol/block.ts'
import { type Block, type Index, lastIndexOf } from '../../raft/types.ts'

/** Contiguous blocks up to the end of the log. */
export class RecentBlocks {
  /** The positions before `#front` are empty, so that a dropped block can be collected. */
  #blocks: (Block | undefined)[] = []
  #front = 0
  #bytes = 0

  /** The memory that the blocks occupy. */
  get bytes(): number {
    return this.#bytes
  }

  /** The blocks from the one with `index` on, up to `bytesMax` but at least one; null when that one is not here. */
  from(index: Index, bytesMax: number): readonly Block[] | null {
    let at = this.#positionOf(index)
    let block = this.#blocks[at]
    if (block === undefined || index < block.first || index > lastIndexOf(block)) return null
    const blocks: Block[] = []
    let bytes = 0
    do {
      blocks.push(block)
      bytes += block.bytes.length
      block = this.#blocks[++at]
    } while (block !== undefined && bytes + block.bytes.length <= bytesMax)
    return blocks
  }

  push(block: Block): void {
    this.#blocks.push(block)
    this.#bytes += memoryOfBlock(block)
  }

  truncateAfter(index: Index): void {
    while ((this.#blocks.at(-1)?.first ?? 0) > index) this.#bytes -= memoryOfBlock(this.#blocks.pop()!)
  }

  /** Drops the oldest blocks above `bytesMax`, but none after `limit`. */
  trim(bytesMax: number, limit: Index): void {
    while (this.#bytes > bytesMax && lastIndexOf(this.#blocks[this.#front]!) <= limit) {
      this.#bytes -= memoryOfBlock(this.#blocks[this.#front]!)
      this.#blocks[this.#front++] = undefined
    }
    if (2 * this.#front <= this.#blocks.length) return
    this.#blocks = this.#blocks.slice(this.#front)
    this.#front = 0
  }

  /** The position of the last block that begins at or before `index`, or of the first block. */
  #positionOf(index: Index): number {
    let low = this.#front
    let high = this.#blocks.length - 1
    // Most reads begin at the newest block.
    if (high >= low && this.#blocks[high]!.first <= index) return high
    while (low < high) {
      const middle = (low + high + 1) >>> 1
      if (this.#blocks[middle]!.first <= index) low = middle
      else high = middle - 1
    }
    return low
  }
}
