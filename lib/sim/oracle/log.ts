// The expected log of one node: the end of each block, without its commands.
import { partitionPoint } from '../../base/structures/binary-search.ts'
import { type Block, type ChainedLogId, type Index, lastIndexOf, type Membership, type Term } from '../../raft/types.ts'
import { notModelled, Violation } from './violation.ts'

/** Indexes of a simulation are below this. */
const indexesMax = 67_108_864

/** A log id as one number, for the key of a map. */
export function logIdKey(index: Index, term: Term): number {
  if (index >= indexesMax) notModelled(`a log with ${index} entries`)
  return term * indexesMax + index
}

/** The last entry of a block, which identifies the block without its bytes. */
export interface BlockEnd extends ChainedLogId {
  readonly first: Index
  readonly previousChain: number
  /** The configuration that it contains, or null. */
  readonly membership: Membership | null
}

export function endOf(block: Block): BlockEnd {
  const { first, term, previousChain, chain, membership } = block
  return { first, index: lastIndexOf(block), term, previousChain, chain, membership }
}

/** A model of one node's log, against which the real one is compared. */
export class OracleLog {
  /** The record before the first block. */
  base: ChainedLogId = { index: 0, term: 0, chain: 0 }
  ends: BlockEnd[] = []

  get last(): ChainedLogId {
    return this.ends.at(-1) ?? this.base
  }

  /** @throws Violation unless the block continues the log */
  append(block: BlockEnd): void {
    const { last } = this
    if (block.first !== last.index + 1 || block.previousChain !== last.chain || block.term < last.term) {
      const text = `a block from ${block.first} of term ${block.term} follows ${last.index}@${last.term}`
      throw new Violation('IS3', `a log with a gap, other entries before or a decreasing term: ${text}`)
    }
    this.ends.push(block)
  }

  reset(base: ChainedLogId, ends: readonly BlockEnd[]): void {
    this.base = base
    this.ends = [...ends]
  }

  /** The block that ends at `index`, or null. */
  endAt(index: Index): BlockEnd | null {
    const at = this.#find(index)
    const end = this.ends[at]
    return end?.index === index ? end : null
  }

  /** Blocks whose last record lies in (after, upTo]. */
  *within(after: Index, upTo: Index): Generator<BlockEnd> {
    for (let at = this.#find(after + 1); at < this.ends.length && this.ends[at]!.index <= upTo; at++)
      yield this.ends[at]!
  }

  /** Number of different terms in the log. */
  get terms(): number {
    let terms = 0
    let before: Term = -1
    for (const { term } of this.ends) {
      if (term !== before) terms++
      before = term
    }
    return terms
  }

  /** Position of the first block that ends at or after `index`. */
  #find(index: Index): number {
    return partitionPoint(this.ends.length, at => this.ends[at]!.index < index)
  }
}
