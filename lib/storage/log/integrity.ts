// Decides whether an opened log is intact: whether it contains every record that this node has acknowledged.
import {
  type ChainedLogId,
  compareLogIds,
  formatLogId,
  type HardState,
  type LogId,
  type Membership,
  type NodeId,
  unknownLogId
} from '../../raft/types.ts'
import type { LogBlockIndex } from './block-index.ts'

/**
 * Returns why the log in `blockIndex` is corrupt, a sentence for each reason; empty when it is intact.
 * `acknowledged` is the last acknowledged log id, `state` the last record in the durable state, null if
 * the state was not read.
 */
export function integrityFaults(blockIndex: LogBlockIndex, acknowledged: ChainedLogId, state: LogId | null): string[] {
  const { start, tail } = blockIndex
  const faults = []
  if (acknowledged.index === unknownLogId.index) {
    faults.push('the log may be missing what this member has acknowledged on another copy of the data directory')
  } else if (acknowledged.index > tail.index) {
    faults.push(`the log ends at ${formatLogId(tail)}, but ${formatLogId(acknowledged)} was acknowledged`)
  } else if (acknowledged.index >= start.index) {
    const held = blockIndex.idAt(acknowledged.index)
    // A log id that another member has reported has no chain value.
    const isOtherChain = acknowledged.chain !== 0 && held?.chain !== acknowledged.chain
    if (held !== null && acknowledged.chain === untrusted(held).chain) {
      faults.push(`the log was corrupt, and no leader has completed it up to ${formatLogId(held)}`)
    } else if (held === null || held.term !== acknowledged.term || isOtherChain) {
      faults.push(`the log holds another record at ${acknowledged.index} than was acknowledged`)
    }
  }
  if (state === null) return faults
  if (state.index > tail.index) {
    faults.push(`the state contains ${formatLogId(state)}, but the log ends at ${formatLogId(tail)}`)
  } else if (state.index >= start.index && blockIndex.termAt(state.index) !== state.term) {
    faults.push(`the state contains ${formatLogId(state)}, but the log holds another record there`)
  }
  return faults
}

/**
 * Returns the last acknowledged log id to store for a corrupt log that ends at `tail`. Its chain value differs on
 * purpose, so that the next start does not trust the log either: acknowledged records may still be missing.
 */
export function untrusted(tail: ChainedLogId): ChainedLogId {
  // 0 stands for an unknown chain value, and matches any.
  return { ...tail, chain: tail.chain === 1 ? 2 : (tail.chain ^ 1) >>> 0 }
}

/**
 * The last entry that this node has acknowledged. Both ids are written later than the entry, and either may be behind.
 */
export function lastAcknowledged(acknowledged: LogId, state: LogId | null): LogId {
  return state === null || compareLogIds(acknowledged, state) >= 0 ? acknowledged : state
}

/**
 * Returns an error text if the state ends before the log begins, so that entries between them are missing; the log may
 * be intact all the same. Null if there is no gap, or if the state was not read.
 */
export function missingStateFault({ start }: LogBlockIndex, state: LogId | null): string | null {
  if (state === null || state.index >= start.index) return null
  return `the state contains only ${formatLogId(state)}, but the log begins after ${formatLogId(start)}: the node needs a snapshot`
}

/** A node stores a term before any record of it, so metadata with an earlier term come from an older copy. */
export function outdatedMetadataFault({ term }: HardState, tail: LogId): string | null {
  return term < tail.term ? 'the file memory is older than the log, and may lack a vote of this node' : null
}

/**
 * True if no other member can restore what node `id` has lost. Learners do not help: without this voter no leader can
 * be elected. A node that has joined has an empty membership until its leader sends the first one.
 */
export function isOnlyVoterId({ voters, outgoing }: Membership, id: NodeId): boolean {
  const keys = [...voters, ...(outgoing ?? [])]
  return keys.length > 0 && keys.every(key => key.startsWith(`${id}.`))
}
