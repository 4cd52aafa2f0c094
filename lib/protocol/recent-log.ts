// The recent log that follows the state in a snapshot, so that the receiver can serve the latest history:
//
//   msgpack [base.term, base.index, base.chain, membership at the base, number of blocks, blocks, history or null]
//
// The blocks are back to back, from the base to the end of the state. The state machine defines the history.
import { concatBytes } from '../base/bytes.ts'
import { type Block, type ChainedLogId, endOfBlock, type Membership } from '../raft/types.ts'
import { readChainedLogId, readJoinedBlocks, recentLogBytesMax } from './envelope.ts'
import { FieldReader, malformedField } from './fields.ts'
import { readMembership, writeMembership } from './membership.ts'
import { pack } from './msgpack.ts'

export interface RecentLog {
  /** The record before the first block, and the membership there. */
  readonly base: ChainedLogId
  readonly membership: Membership
  readonly blocks: readonly Block[]
  /** What the machine needs beside the blocks to read their changes; null if it reads no log. */
  readonly history: Uint8Array | null
}

export function writeRecentLog({ base, membership, blocks, history }: RecentLog): Uint8Array {
  const bytes = concatBytes(blocks.map(block => block.bytes))
  return pack([base.term, base.index, base.chain, writeMembership(membership), blocks.length, bytes, history])
}

/**
 * @param last - The last record that the state contains.
 * @throws StrettoError BAD_REQUEST if it is malformed, or does not lead to `last`
 */
export function readRecentLog(bytes: Uint8Array, last: ChainedLogId): RecentLog {
  const fields = FieldReader.of(bytes)
  const nextBytes = (): Uint8Array => fields.bytes(0, recentLogBytesMax)
  const base = readChainedLogId(fields)
  const membership = readMembership(nextBytes())
  const count = fields.integer()
  const blocks = readJoinedBlocks(nextBytes(), count)
  const history = fields.nullOr(nextBytes)
  fields.end()
  let end = base
  for (const block of blocks) {
    if (block.first !== end.index + 1 || block.previousChain !== end.chain || block.term < end.term)
      throw malformedField('a recent log with a gap')
    end = endOfBlock(block)
  }
  if (end.index !== last.index || end.term !== last.term || end.chain !== last.chain)
    throw malformedField('a recent log that does not end with the state')
  return { base, membership, blocks, history }
}
