// Decides whether a node may serve its data directory. All functions here are pure.
//
// A node that has had a peer always serves: its cluster may have left any named address to a stranger. A *lone* node
// has had none. It may be the first of a growing cluster, or one of several that were each tried alone, so it first
// asks the addresses that its options name. It refuses beside a *rival*: a node of another cluster, or one that runs on
// a copy of its directory. If it is *blank*, and so has no data to keep available, it also waits for silent machines.
//
// A lone node announces its claim before it asks. Of two that start together, at least one therefore sees the other.
// The weaker one refuses, and the stronger one waits for that, because the weaker one may already have decided.
import { type OptionText, optionText } from '../../base/errors/option-text.ts'
import { type ClusterClaim, claimRank } from '../../protocol/client.ts'
import { type Membership, memberKey, type NodeId } from '../../raft/types.ts'
import type { Metadata } from '../../storage/log/metadata/format.ts'
import { oldMembersText } from '../membership/predecessors.ts'

/** What an address has last answered. `vacant`: its port is closed, or its node belongs to no cluster. */
export type AddressAnswer =
  | { readonly kind: 'vacant' }
  | { readonly kind: 'silent'; readonly reason: string }
  | { readonly kind: 'claim'; readonly claim: ClusterClaim }

export type StartDecision =
  | { readonly kind: 'serve' }
  | { readonly kind: 'ask' }
  | { readonly kind: 'wait'; readonly reason: string }
  | { readonly kind: 'refuse'; readonly text: OptionText }

/** A lone node asks for at least this long, so that it sees the nodes that are started at about the same time. */
export const askMsMin = 3_000

/**
 * Whether the directory proves that the node has had a peer. The opposite is certain only if `memberships` go back to
 * the beginning of the log, because the first releases stored neither `peerStarts` nor `removed`.
 */
export function hasHadPeer(
  { id, incarnation, peerStarts }: Pick<Metadata, 'id' | 'incarnation' | 'peerStarts'>,
  memberships: readonly Membership[]
): boolean {
  // A restored log may begin with the members of the old cluster. A node that has just joined is in no membership yet.
  const own = memberships.filter(({ members }) => members.some(({ key }) => key === memberKey(id, incarnation)))
  const hasOthers = own.some(({ members, removed = [] }) => members.length + removed.length > 1)
  return hasOthers || own.length === 0 || peerStarts.length > 0
}

/** Decides for a lone node that has been asking for `askedMs`. `answers` has an entry for each named address. */
export function decideStart(
  own: ClusterClaim,
  answers: ReadonlyMap<string, AddressAnswer>,
  askedMs: number,
  predecessors: readonly string[] = []
): StartDecision {
  const reasons: string[] = []
  for (const [address, answer] of answers) {
    if (answer.kind === 'silent' && own.rank === claimRank.blank)
      reasons.push(silenceReason(own.nodeId, address, answer.reason))
    if (answer.kind !== 'claim' || !isRival(own, answer.claim)) continue
    const isStronger = (own.rank - answer.claim.rank || own.startId - answer.claim.startId) > 0
    if (!isStronger) return { kind: 'refuse', text: refusalText(own, address, answer.claim, predecessors) }
    reasons.push(`waiting for ${address}, which has run alone too: stop that node`)
  }
  if (askedMs < askMsMin) return { kind: 'ask' }
  return reasons.length === 0 ? { kind: 'serve' } : { kind: 'wait', reason: reasons.join('; ') }
}

/** A claim with the node's own start id comes from the node itself, under another address. */
function isRival(own: ClusterClaim, other: ClusterClaim): boolean {
  return other.clusterId !== own.clusterId || (other.nodeId === own.nodeId && other.startId !== own.startId)
}

function silenceReason(id: NodeId, address: string, reason: string): string {
  const doubt = `${id} has only run alone and stored nothing, and another cluster may run there`
  return `waiting for ${address} (${reason}): ${doubt}, so make it reachable, or start ${id} without that address`
}

function refusalText(
  { nodeId: id, clusterId, rank }: ClusterClaim,
  address: string,
  rival: ClusterClaim,
  predecessors: readonly string[]
): OptionText {
  if (rival.clusterId === clusterId)
    return optionText`${id} already runs at ${address}, on a copy of this data directory: to add a node, give it its own --id and an empty --data-dir`
  if (predecessors.includes(rival.clusterId)) return oldMembersText(id, rival.clusterId, address)
  const finding = `the data directory belongs to cluster ${clusterId}, whose only member is ${id}, but ${address} belongs to cluster ${rival.clusterId}`
  const remedy = optionText`to join that cluster, start ${id} with an empty --data-dir`
  if (rank === claimRank.blank) return optionText`${finding}: ${remedy}; nothing was ever stored in this one`
  return optionText`${finding}: to use the data of ${id}, stop the other node, or start ${id} without that address; ${remedy}`
}
