// Cloned data directories: which clone may return to its cluster, and what a node does when its directory is refused.

import type { Hello, LinkRefusal } from '../../protocol/peer.ts'
import type { Status } from '../../raft/interface.ts'
import type { LogOutdated } from '../../raft/log-state.ts'
import { compareLogIds, type LogId, logOrigin, type MemberKey, nodeIdOf, unknownLogId } from '../../raft/types.ts'
import { OpenError } from '../../storage/log/errors.ts'
import { isOnlyVoterId } from '../../storage/log/integrity.ts'
import type { MetadataStore } from '../../storage/log/metadata/metadata-store.ts'

/**
 * Returns the highest log id that `member` may have acknowledged in a clone of its directory; null while no leader
 * can bring it up to date. After its return, the member votes for no log below that id, and campaigns only once its
 * log is intact again.
 */
export function returnsWith({ self, last, leader, membership }: Status, member: MemberKey): LogId | null {
  const { voters, outgoing } = membership
  // Two voters elect no leader without each other, and each has everything that is committed.
  if (outgoing === null && voters.length === 2 && voters.includes(self) && voters.includes(member)) return { ...last }
  // The leader may have been the other clone, whose loss this node has not noticed yet.
  return leader === null || leader === member ? null : unknownLogId
}

/** True on a learner whose only possible leader is `member`. */
export function dependsOn({ self, membership }: Status, member: MemberKey): boolean {
  return !membership.voters.includes(self) && isOnlyVoterId(membership, nodeIdOf(member))
}

/**
 * True if the sender of a hello can know that this node's directory is a clone: it is a member, either in this
 * log or by entries that this log is missing. The check is needed because without a peer secret anyone can
 * complete a handshake.
 */
function isWitness({ last, membership }: Status, { from, committed = logOrigin }: Hello): boolean {
  return membership.members.some(({ key }) => key === from) || compareLogIds(committed, last) > 0
}

/** Handles the refusal of this node's data directory by another member. */
export class RefusedDirectory {
  readonly #metadataStore: MetadataStore
  readonly #status: () => Status
  readonly #failed: (error: Error) => void
  readonly #outdated: () => void
  /** Why this node is excluded from its cluster, until a restart or until there is a leader; null if it is not. */
  reason: string | null = null

  /** `outdated` ends the run and begins the next one, `failed` does so after an error of the disk. */
  constructor(
    metadataStore: MetadataStore,
    status: () => Status,
    failed: (error: Error) => void,
    outdated: () => void
  ) {
    this.#metadataStore = metadataStore
    this.#status = status
    this.#failed = failed
    this.#outdated = outdated
  }

  /** The log shows that its members have gone on without this directory: a leader brings the next run up to date. */
  onLogOutdated({ message }: LogOutdated): void {
    this.reason = message
    this.#metadataStore.saveOutdated(null, error => (error === null ? this.#outdated() : this.#failed(error)))
  }

  /** Returns whether the node leaves its cluster: for good, or until the next run. */
  onRefusal({ code, text, succession }: LinkRefusal, hello: Hello): boolean {
    const store = this.#metadataStore
    const status = this.#status()
    if (!isWitness(status, hello)) return false
    const { membership } = status
    const isAlone = isOnlyVoterId(membership, store.metadata.id)
    // Without this node there is no leader that could bring it up to date.
    if (isAlone && code === 'outdated-directory' && membership.learners.includes(hello.from)) return false
    const isKnown = store.metadata.acknowledged.index === unknownLogId.index
    this.reason = text
    // A sole voter would lead on without its peers.
    if (isAlone && code === 'copied-directory') {
      this.#failed(new OpenError('copied', text))
      return true
    }
    if (code === 'outdated-directory' && succession === undefined && isKnown) return false
    const saved = (error: Error | null): void => {
      if (error !== null) this.#failed(error)
      else if (code === 'outdated-directory') this.#outdated()
    }
    const next = succession ?? null
    if (code === 'copied-directory') store.saveCloned(saved)
    else store.saveOutdated(next && { ...next, acknowledged: { ...next.acknowledged, chain: 0 } }, saved)
    return true
  }
}
