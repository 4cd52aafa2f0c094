// Keeps a node that runs at a new address, and its clients, away from the cluster that it may have been copied from.
//
// A node cannot tell whether its data directory was moved or copied. After a copy, the originals still answer at the
// old addresses, with the same cluster id. So no client is sent to an address from before the move of this node, unless
// its member confirms it on a link. If --cluster replaces all those addresses, the node does not dial them either.
import type { PeerTransport } from '../../network/peer-transport.ts'
import type { Status } from '../../raft/interface.ts'
import type { Member, MemberKey, Membership } from '../../raft/types.ts'
import { haveAllMoved } from './member-addresses.ts'
import type { NodeRuntimeOptions } from './node-runtime-parts.ts'

interface MovedAddressesParts {
  readonly options: Pick<NodeRuntimeOptions, 'id' | 'cluster' | 'advertise'>
  /** The memberships in the log at the start of the run, the oldest first. */
  readonly history: readonly Membership[]
  readonly status: () => Pick<Status, 'self' | 'leader' | 'membership'>
  readonly peers: Pick<PeerTransport, 'advertisedBy' | 'linkState'>
}

/** What one run knows about the addresses of the members besides its log. */
export class MovedAddresses {
  readonly #parts: MovedAddressesParts
  /** The last membership in which this node has another address. The node may have restarted since its move. */
  readonly #beforeMove: Membership | undefined

  constructor(parts: MovedAddressesParts) {
    const { options, status, history } = parts
    this.#parts = parts
    const isOld = ({ key, address }: Member): boolean => key === status().self && address !== options.advertise
    this.#beforeMove = history.findLast(({ members }) => members.some(isOld))
  }

  /** The log has an earlier address of this node. */
  get hasMoved(): boolean {
    return this.#beforeMove !== undefined
  }

  advertisedBy(member: MemberKey): string | undefined {
    return this.#parts.peers.advertisedBy(member)
  }

  /** The address in --cluster, if all have moved and the log still has the member's old address. */
  listed(member: Member): string | undefined {
    const { options, status } = this.#parts
    const { self, membership } = status()
    // A list without the current address of this node is outdated.
    if (options.cluster.get(options.id) !== options.advertise) return undefined
    // A node that joins a moved cluster receives the earlier memberships before the one that admits it.
    const old = membership.members.some(({ key }) => key === self) ? this.#beforeMove : membership
    return old && hasAddress(old, member) && haveAllMoved(options, old) ? options.cluster.get(member.id) : undefined
  }

  /** The address that a leader stores for the member without its report. A connected member must confirm it. */
  toStore(member: Member): string | undefined {
    const listed = this.listed(member)
    return !this.#parts.peers.linkState(member.key).isUp || this.advertisedBy(member.key) === listed
      ? listed
      : undefined
  }

  /** Where clients may be sent to reach the member; undefined for nowhere. */
  forClients(member: Member): string | undefined {
    const { options, status, peers } = this.#parts
    const listed = this.listed(member)
    if (listed === undefined && !(this.#beforeMove && hasAddress(this.#beforeMove, member))) return member.address
    if (member.key === status().self) return options.advertise
    // A link to an original is up until its refusal arrives. Only a leader shows that this node has been accepted.
    if (status().leader === null || !peers.linkState(member.key).isUp) return listed
    return this.advertisedBy(member.key) ?? listed ?? member.address
  }
}

function hasAddress({ members }: Membership, { key, address }: Member): boolean {
  return members.some(member => member.key === key && member.address === address)
}
