// The latest state of the cluster that a client has seen.
// A read with the consistency `session` never returns an older one.
import type { Consistency } from '../../protocol/client.ts'

export interface SeenState {
  /** The highest log index seen in a response. */
  seenIndex: number
  /** The highest revision seen in a response. It is kept because responses to ranges and watches carry no index. */
  seenRevision: number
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
