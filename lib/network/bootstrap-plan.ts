// The input and the output of a bootstrap while it waits: the plan that it follows, and the survey of
// what the others answer.
import type { BootstrapStatus, InitCall } from '../protocol/peer.ts'
import type { NodeId } from '../raft/types.ts'

/**
 * A list of founders does not name the nodes that have joined later. If those are all that is left of a cluster, each
 * of their voters probes one listed address at this interval, and a founder listens for `probeWaitMs` before it agrees.
 */
export const probeEveryMs = 250
export const probeWaitMs = 400

/** Who is to create the cluster if there is none. It may change while the node waits. */
export interface BootstrapPlan {
  /** Id -> address, the same on every node; empty while they are not known. This node need not be among them. */
  readonly founders: ReadonlyMap<NodeId, string>
  /** The further addresses that the options or DNS name. */
  readonly others: readonly string[]
  /** An operator has written the ids, so a member with another id at a founder's address is of another cluster. */
  readonly hasFixedIds: boolean
  /** The node only asks and answers, and sends no report. */
  readonly isPassive: boolean
  /** The last `stretto init` that this node knows of. */
  readonly init: InitCall | null
  /** The number of voters that the cluster is to reach, if that is more than the founders. */
  readonly wantedVoters?: number
  /** A closed backup proves that no cluster runs, and its next claim lets only one founder through. */
  readonly needsNoConsent?: true
  /**
   * The owner of the backup is silent, so a silent address that is no longer named is given up, even that of a member.
   */
  readonly forgetsMembers?: true
  /** The listed addresses at which no cluster can be serving, although nothing answers there (`areDead`). */
  readonly dead?: readonly string[]
  /** Members that the options do not name may run. */
  readonly awaitsProbes?: true
}

/** What the addresses have answered so far. */
export interface BootstrapSurvey {
  /** The clusters that answer now. */
  readonly clusters: readonly FoundCluster[]
  readonly silent: readonly SilentAddress[]
  /** The addresses of nodes that never vote. */
  readonly learners: readonly string[]
  /** What keeps a cluster from being created. */
  readonly waiting: readonly AwaitedNode[]
  /** The latest `stretto init` that another node has passed on. */
  readonly init: InitCall | null
}

/** An address at which no node responds at all. */
export interface SilentAddress {
  readonly address: string
  readonly since: number
  /** Its machine answers that no process listens there. */
  readonly isPortClosed: boolean
}

/** A machine that restarts, or a platform that replaces an instance, leaves an address silent for less. */
const deadAfterMs = 30_000

/**
 * Whether an ephemeral cluster gives up these addresses of its list, which never lose their entry as those in DNS do.
 * Call it only while the owner of the backup is silent. A cluster that serves without the backup has three voters or
 * more, of which at least two run. So one address may have a node that is cut off, but two may not.
 */
export function areDead(silent: readonly SilentAddress[], now: number): boolean {
  const mayRun = silent.filter(({ isPortClosed }) => !isPortClosed)
  return mayRun.length < 2 && silent.every(({ since }) => now - since >= deadAfterMs)
}

export interface FoundCluster {
  readonly clusterId: string
  readonly addresses: readonly string[]
}

export interface AwaitedNode {
  /** The id of a founder, or another address. */
  readonly id: NodeId
  readonly reason: string
}

/** The later of two calls. Calls at two nodes may have the same number; all nodes then choose the same one. */
export function laterInit(one: InitCall | null, other: InitCall | null): InitCall | null {
  if (one === null || other === null) return one ?? other
  if (one.number !== other.number) return one.number > other.number ? one : other
  return one.overruled.join() >= other.overruled.join() ? one : other
}

export function foundersOf({ founders }: BootstrapPlan): BootstrapStatus['list'] {
  return [...founders].map(([id, address]) => ({ id, address })).toSorted(byNodeId)
}

export function byNodeId(a: { readonly id: NodeId }, b: { readonly id: NodeId }): number {
  return a.id < b.id ? -1 : a.id > b.id ? 1 : 0
}

/** Describes the first difference of two cluster lists; null if they are equal. */
export function listDifference(
  id: NodeId,
  list: BootstrapStatus['list'],
  otherId: NodeId,
  other: BootstrapStatus['list']
): string | null {
  const mine = new Map(list.map(node => [node.id, node.address]))
  const theirs = new Map(other.map(node => [node.id, node.address]))
  for (const node of new Set([...mine.keys(), ...theirs.keys()])) {
    const here = mine.get(node) ?? 'nothing'
    const there = theirs.get(node) ?? 'nothing'
    if (here !== there) return `the cluster lists differ: ${node} is ${here} at ${id} and ${there} at ${otherId}`
  }
  return null
}
