// The entries that any node has reported as committed. No node may ever have another entry in their place.
import type { ChainedLogId, Index, Term } from '../../raft/types.ts'
import { lowerBoundOf } from '../lower-bound.ts'
import type { SimNode } from '../node/sim-node.ts'
import type { BlockEnd } from '../oracle/log.ts'
import { Violation } from '../oracle/violation.ts'
import type { NodeRecord } from './node-record.ts'

/** The one true sequence of committed entries, against which every node is compared. */
export class CommittedLog {
  /** The end of each committed block, in order. */
  readonly #ends: BlockEnd[] = []
  readonly #endAt = new Map<Index, ChainedLogId>()
  /** The last commit index of the leader of each term. */
  readonly #commits = new Map<Term, Index>()

  /** The highest commit index that any node has reported. */
  get commit(): Index {
    return this.#ends.at(-1)?.index ?? 0
  }

  /** The leader of this term has committed these blocks, which follow all earlier ones. */
  append(blocks: Iterable<BlockEnd>, leaderTerm: Term): void {
    for (const end of blocks) {
      this.#ends.push(end)
      this.#endAt.set(end.index, end)
    }
    this.#commits.set(leaderTerm, this.commit)
  }

  /** Whether a committed block ends with this entry. */
  hasEnd({ index, term, chain }: ChainedLogId): boolean {
    const end = this.#endAt.get(index)
    return end !== undefined && end.chain === chain && end.term === term
  }

  /** The blocks that end in (after, upTo]. */
  between(after: Index, upTo: Index): readonly BlockEnd[] {
    return this.#ends.filter(({ index }) => index > after && index <= upTo)
  }

  /** The end of the committed block that contains this index. */
  endOfBlockWith(index: Index): ChainedLogId {
    return this.#ends[lowerBoundOf(this.#ends.length, at => this.#ends[at]!.index, index)]!
  }

  /** @throws Violation if another block is committed there */
  checkBlock({ id }: SimNode, end: ChainedLogId, invariant: string): void {
    if (end.index > this.commit || this.hasEnd(end)) return
    throw new Violation(invariant, `${id} has another entry at ${end.index} than was committed`)
  }

  /**
   * Leader completeness: a leader has all entries that were committed in earlier terms. Later terms do not count: a
   * stalled node may learn of its election when a later leader has committed more already.
   */
  checkLeader({ log, node }: NodeRecord, term: Term): void {
    let commit = 0
    for (const [earlier, index] of this.#commits) if (earlier < term) commit = Math.max(commit, index)
    if (log.last.index < commit)
      throw new Violation('IS5', `${node.id} leads with a log up to ${log.last.index}, and ${commit} is committed`)
    for (const block of log.within(log.base.index, commit)) this.checkBlock(node, block, 'IS5')
  }
}
