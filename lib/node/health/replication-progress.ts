// Measures what shows that a voter is stalled: it has been behind for `stalledAfterMs`, and has made no progress.
//
// No node can judge that alone. Only the voter sees the bytes of a snapshot or a large record arrive, and it may not
// learn what it is missing. So each node reports its part, and `isStalled` compares those of a voter and its leader.
// This view is for operators: neither consensus, readiness nor changes of membership use it.
import type { Index } from '../../raft/types.ts'

const stalledAfterMs = 10_000

/** Shows whether a node that lags is still catching up. */
export interface ProgressStatus {
  /** For how long the node has stored and applied nothing, and has received no data from a leader. */
  readonly idleMs: number
  /** The commit index of the node 10 s ago; 0 if it has started since. */
  readonly earlierCommitIndex: Index
}

interface Position {
  readonly durableIndex: Index
  readonly appliedIndex: Index
  readonly progress?: ProgressStatus | undefined
}

interface Sample {
  readonly commit: Index
  readonly durable: Index
  readonly applied: Index
  /** More than heartbeats has arrived since the last sample, other than chunks of a snapshot that does not fit. */
  readonly isReceiving: boolean
}

/** Follows the indexes of this node over time. */
export class ReplicationProgress {
  #last: Sample | null = null
  #progressAt = 0
  #sampledAt = 0
  #earlierCommit: Index = 0
  /** The changes of the commit index within the last `stalledAfterMs`. */
  readonly #commits: { readonly index: Index; readonly at: number }[] = []

  get status(): ProgressStatus {
    return { idleMs: Math.round(this.#sampledAt - this.#progressAt), earlierCommitIndex: this.#earlierCommit }
  }

  /** Called several times a second. */
  record(sample: Sample, now: number): void {
    const { commit, durable, applied, isReceiving } = sample
    const last = this.#last
    if (isReceiving || durable !== last?.durable || applied !== last.applied) this.#progressAt = now
    if (commit !== last?.commit) this.#commits.push({ index: commit, at: now })
    while (now - (this.#commits[0]?.at ?? now) >= stalledAfterMs) this.#earlierCommit = this.#commits.shift()!.index
    this.#last = sample
    this.#sampledAt = now
  }
}

/** The last record that a node has both stored and applied. */
export function reachedIndex({ durableIndex, appliedIndex }: Position): Index {
  return Math.min(durableIndex, appliedIndex)
}

/** False if either node runs a release that does not report its progress. */
export function isStalled(voter: Position, leader: Position): boolean {
  // A command that is slow on every node leaves nobody behind.
  const due = Math.min(leader.progress?.earlierCommitIndex ?? 0, leader.appliedIndex)
  return (voter.progress?.idleMs ?? 0) >= stalledAfterMs && reachedIndex(voter) < due
}
