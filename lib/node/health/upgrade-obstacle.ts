// Decides whether a leader may begin to log a form of changeset that the previous release cannot apply.
//
// The rule: no connected member may run that release, and the connected ones must form a quorum. A member that is
// absent holds nothing back. If it returns with the previous release, it stops, but the others keep their majority.
import { previousRelease, protocolRange } from '../../protocol/protocol-version.ts'
import { hasQuorum } from '../../raft/membership.ts'
import type { NodeContext } from '../node-run.ts'

/** Returns the cause and its remedy, as a part of a sentence; null if there is no obstacle. */
export function upgradeObstacle({ raft, peers }: Pick<NodeContext, 'raft' | 'peers'>): string | null {
  const { membership, self } = raft.status
  const earlier = membership.members.find(({ key }) => (peers.get(key)?.protocol[1] ?? Infinity) < protocolRange[1])
  if (earlier !== undefined) return `the member ${earlier.id} runs stretto ${previousRelease}: upgrade it`
  const isConnected = hasQuorum(membership, key => key === self || peers.has(key))
  return isConnected ? null : 'this node is not connected to a majority of the voters'
}
