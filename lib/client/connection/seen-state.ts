// The latest state of the cluster that a client has seen.
// A read with the consistency `session` never returns an older one, unless the cluster itself has gone back.
import type { Consistency } from '../../protocol/client.ts'

export interface SeenState {
  /** The highest log index seen in a response. */
  seenIndex: number
  /** The highest revision seen in a response. It is kept because responses to ranges and watches carry no index. */
  seenRevision: number
  /** How often the client has discarded what it had seen. Revisions of different epochs cannot be compared. */
  seenEpoch: number
}

export interface RollbackListener {
  /** The cluster has returned to an earlier state, so everything that was read from it may be wrong. */
  rolledBack(): void
}

export function copySeen({ seenIndex, seenRevision, seenEpoch }: SeenState): SeenState {
  return { seenIndex, seenRevision, seenEpoch }
}

export function resetSeen(state: SeenState, index: number, revision: number): void {
  state.seenIndex = index
  state.seenRevision = revision
  state.seenEpoch++
}

/**
 * Checks the index and revision of a linearizable answer. It has everything that the client had seen `before` it first
 * asked, unless the disks of the cluster have returned to an earlier snapshot. What the client has seen since then
 * proves nothing, because answers overtake each other.
 */
export function noticeRollback(
  client: SeenState & RollbackListener,
  before: SeenState,
  index: number,
  revision: number
): void {
  if (before.seenEpoch !== client.seenEpoch || !isBehind(before, index, revision)) return
  resetSeen(client, index, revision)
  client.rolledBack()
}

/** Whether a state with this index and revision lacks something that the client has seen. */
export function isBehind(seen: SeenState, index: number, revision: number): boolean {
  return index < seen.seenIndex || revision < seen.seenRevision
}

export function recordSeenIndex(state: SeenState, index: number): void {
  if (index > state.seenIndex) state.seenIndex = index
}

export function recordSeenRevision(state: SeenState, revision: number): void {
  if (revision > state.seenRevision) state.seenRevision = revision
}

/** Whether the cluster has answered the client. It becomes false again if an embedded client leaves its cluster. */
export function hasHadAnswer({ seenIndex, seenRevision }: SeenState): boolean {
  return seenIndex > 0 || seenRevision > 0
}

/** What a node must have applied before it answers a query: for `session`, everything that this client has seen. */
export function leastStateOf(
  { seenIndex, seenRevision }: SeenState,
  consistency: Consistency,
  minRevision: number
): { readonly leastIndex: number; readonly leastRevision: number } {
  if (consistency !== 'session') return { leastIndex: 0, leastRevision: minRevision }
  return { leastIndex: seenIndex, leastRevision: Math.max(minRevision, seenRevision) }
}
