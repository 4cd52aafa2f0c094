// Recognises the members of an old cluster that return after a recovery or a restore.
import { type OptionText, optionText } from '../../base/errors/option-text.ts'
import { clusterIdOf } from '../../network/bootstrap.ts'
import type { Membership, NodeId } from '../../raft/types.ts'
import type { ClusterOrigin } from '../../state/cluster-origin.ts'

/** The ids of the clusters that this one was recovered or restored to replace. They may include its own. */
export function predecessorsOf(origin: ClusterOrigin | null, memberships: readonly Membership[]): readonly string[] {
  // A machine that had saved no state has no origin. Its recovered log begins with the founders of the old cluster.
  return origin?.replaces ?? memberships.slice(0, 1).map(clusterIdOf)
}

/** Only the operator knows whether the recovery was meant, so no node stops the old members. */
export function oldMembersText(id: NodeId, clusterId: string, address: string): OptionText {
  const finding = `${id} was recovered or restored from cluster ${clusterId}, which still runs at ${address}`
  const remedy = `stop all old members, and keep the data directory of ${id}, which may have writes that they lack`
  return optionText`${finding}: ${remedy}; if the old cluster is meant to go on, stop using ${id} instead`
}
