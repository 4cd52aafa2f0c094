// Tells whether the other voters could commit without the disk of this leader.
import type { Raft } from '../../raft/interface.ts'
import { hasQuorum } from '../../raft/membership.ts'
import type { MemberKey } from '../../raft/types.ts'

/** A voter that has not replied for this long may be down. */
const silentMsMax = 600

/**
 * The quorum needs this disk unless enough voters have stored more than it has, or wait for entries that only it holds.
 * The commit index cannot show that, because the backup can hold it back too.
 */
export function quorumNeedsOwnDisk(raft: Pick<Raft, 'status' | 'pendingAppend'>, now: number): boolean {
  const { status } = raft
  const isFaster = (voter: MemberKey): boolean => {
    if (now - status.lastContactAt(voter) >= silentMsMax) return false
    const [match, append] = [status.match(voter), raft.pendingAppend(voter, now)]
    return match > status.durable || (append?.canSendEntries === true && append.next === match + 1)
  }
  return !hasQuorum(status.membership, isFaster)
}
