// Decides when a watch gets a progress notification that its client has not asked for.
//
// A client of etcd resumes a watch after the last response that it has received, which for a quiet watch may be days
// old. The members of etcd keep their history until it is compacted on request. Ours may have less: a new member gets
// only the last minutes, and a full log loses its beginning. They cannot tell that the watch has missed nothing,
// because a deleted key leaves no trace outside the history. So the node that knows it tells the client in time.
//
// Clients pass every notification on to the application, which may not expect a response without events. Therefore a
// watch gets one only if it could otherwise be refused when it resumes.
import type { NodeFacts } from '../node-view.ts'

type HistoryFacts = Pick<NodeFacts, 'compactedRevision' | 'requestedCompaction'>
type ResumptionFacts = HistoryFacts & Pick<NodeFacts, 'revision' | 'membership'>

/** Tracks, for all watches of a node, after which revisions the members may be unable to resume them. */
export class WatchResumption {
  readonly #status: () => ResumptionFacts
  readonly #stopListeners = new Set<() => void>()
  /** The membership at the last check; null until the node has one. */
  #membership: string | null = null
  /** The revision at the last change of the membership. The history of a new member may begin shortly before it. */
  #changedAt = 0
  #isStopping = false

  constructor(status: () => ResumptionFacts) {
    this.#status = status
  }

  /** Whether a member might refuse a watch that resumes after this revision, where etcd would accept it. */
  isAtRisk(revision: number): boolean {
    // The node that comes next may have any history, for example if it is restored from a backup.
    if (this.#isStopping) return true
    this.checkMembership()
    const status = this.#status()
    return revision < this.#changedAt || (hasDroppedHistory(status) && revision <= status.compactedRevision)
  }

  /**
   * Call it regularly, even without watches. A change that is noticed late counts as a recent one, and causes needless
   * notifications.
   */
  checkMembership(): void {
    const { membership, revision } = this.#status()
    if (membership === null) return
    if (this.#membership !== null && membership !== this.#membership) this.#changedAt = revision
    this.#membership = membership
  }

  /** Calls the listener when the node stops, while it can still send responses. Returns a function that removes it. */
  onStop(listener: () => void): () => void {
    this.#stopListeners.add(listener)
    return () => void this.#stopListeners.delete(listener)
  }

  stop(): void {
    this.#isStopping = true
    for (const listener of this.#stopListeners) listener()
  }
}

/**
 * Returns the lowest start revision that this node accepts for a watch. As in etcd, that is the revision of the last
 * compact command, provided that the log still has its changes. Otherwise it is the revision after the compaction,
 * because the remaining entries do not show which keys the compaction revision has deleted.
 */
export function firstWatchableRevision(status: HistoryFacts & Pick<NodeFacts, 'hasCompactedChanges'>): number {
  const isComplete = !hasDroppedHistory(status) && status.hasCompactedChanges
  return isComplete ? status.compactedRevision : status.compactedRevision + 1
}

/** The history of the node begins later than any compact command has asked for. */
function hasDroppedHistory({ compactedRevision, requestedCompaction }: HistoryFacts): boolean {
  return compactedRevision > requestedCompaction
}
