// The interface of the Raft core: inputs, output and status. The core uses no clock, disk, network or random source.
import type { Envelope } from './message.ts'
import type { Block, HardState, Index, LogId, MemberKey, Membership, Role, SnapshotMeta, Term } from './types.ts'

/**
 * The core is a function of (state, input, now). In one turn the node steps each input, proposes at most a few blocks,
 * takes one `Ready`, acts on it, and then calls `pendingAppend` for each peer.
 *
 * The core produces acknowledgements and votes only after the `persisted` input that made them durable, so the node can
 * send every message of a `Ready` at once.
 */
export interface Raft {
  step(input: Input, now: number): void
  /** The output of all inputs since the last call; null when there is none. */
  ready(): Ready | null
  /** On a leader: false if a turn after the last steps would find nothing to do, neither a `Ready` nor an append. */
  needsTurn(now: number): boolean
  /**
   * On a leader: the append that is due for a peer, null for none. Every append starts here, so that entries, commit
   * index, heartbeat and read round share one message.
   */
  pendingAppend(peer: MemberKey, now: number): PendingAppend | null
  /**
   * Builds the append for a `PendingAppend`: `blocks` begin at or before its `next` and end at or after it, or are
   * empty. `time` is the cluster time in milliseconds.
   */
  append(peer: MemberKey, blocks: readonly Block[], now: number, time: number): Envelope
  /** Builds the message that announces a snapshot to a peer that needs one; the chunks travel in the bulk lane. */
  snapshotMessage(peer: MemberKey, meta: SnapshotMeta): Envelope
  /**
   * On a leader with a lease: the read index of a read that was requested before `now`, without a message to anybody. Null without a
   * lease.
   */
  leaseIndex(now: number): Index | null
  /** The configuration in force at `index`, from the base to the end of the log. */
  membershipAt(index: Index): Membership
  /** When to step `{ kind: 'time' }` next, in milliseconds of `now`; Infinity for never. */
  wakeAt(): number
  readonly status: Status
}

export type Input =
  | { readonly kind: 'time' }
  | { readonly kind: 'receive'; readonly envelope: Envelope }
  /** A block for `status.term` that begins at `status.last.index + 1`; only while `status.acceptsProposals`. */
  | { readonly kind: 'propose'; readonly block: Block }
  /** Answered in `reads` or `refused` with the same ticket. */
  | { readonly kind: 'read'; readonly ticket: number }
  /** The computer has slept, and its clock with it: a lease may have ended earlier than the clock says. */
  | { readonly kind: 'slept' }
  /**
   * Transfers leadership to `to`, or to the voter with the longest log; not to one that is unresponsive or far behind.
   */
  | { readonly kind: 'transfer'; readonly to: MemberKey | null }
  /** Changes the configuration to `target`, which is not joint. Answered once in `changeResults` with this ticket. */
  | { readonly kind: 'change'; readonly ticket: number; readonly target: Membership }
  /** The last messages to this peer may be lost: the leader probes it again. */
  | { readonly kind: 'unreachable'; readonly peer: MemberKey }
  /** The peer has closed its connection: it may have crashed. */
  | { readonly kind: 'link-closed'; readonly peer: MemberKey }
  /** Part of a message from this peer has arrived, too large to arrive at once: it counts as contact for some time. */
  | { readonly kind: 'bytes-received'; readonly peer: MemberKey }
  /**
   * A peer has connected with this boot number, never a lower one than before: after a restart it has lost what it had only in
   * memory. `committed`: the last entry that it knows to be committed.
   */
  | {
      readonly kind: 'peer-connected'
      readonly peer: MemberKey
      readonly boot: number
      readonly committed?: LogId
    }
  /** All writes up to the `Persist` with this write id are on stable storage. */
  | { readonly kind: 'persisted'; readonly writeId: number }
  /** The log now begins after `base`. */
  | { readonly kind: 'compacted'; readonly base: LogId }
  /** This program cannot run the machine version that the log requires: it follows and votes, but never leads again. */
  | { readonly kind: 'version-unsupported' }
  /** Whether disk and event loop of this node keep up: while they do not, it defers its election. */
  | { readonly kind: 'health'; readonly healthy: boolean }
  /**
   * The state has to be replaced. `usable`: entries can still be applied to it; otherwise this node leads only to
   * replicate, until another one takes over. `requestsSnapshot`: this node requests a snapshot from the leader.
   */
  | { readonly kind: 'state-damaged'; readonly usable: boolean; readonly requestsSnapshot: boolean }
  /** This node is stopping, which each reply to a leader says from now on. With `member`: that peer has announced its stop. */
  | { readonly kind: 'stop'; readonly member?: MemberKey }
  /** Steps down if a quorum of the other voters has more of the log on disk than this node. */
  | { readonly kind: 'resign' }

/** One per turn, however many inputs. */
export interface Ready {
  /** To be made durable, in order; confirmed by a `persisted` input. */
  readonly persist: Persist | null
  /** Can be sent at once. */
  readonly send: readonly Envelope[]
  /** Apply up to here; null when unchanged. */
  readonly commit: Index | null
  /** Reads that may be served once this index has been applied. */
  readonly reads: readonly { readonly ticket: number; readonly index: Index }[]
  /** Results of configuration changes. */
  readonly changeResults: readonly MembershipChangeResult[]
  /** The leader offers a snapshot with records that this node lacks. */
  readonly offer: SnapshotOffer | null
  /** Reads that cannot be answered here now. */
  readonly refused: readonly { readonly ticket: number; readonly leader: MemberKey | null }[]
  /** Role, term, leader or membership differ from the last `Ready`. */
  readonly changed: boolean
}

export type MembershipChangeResult =
  /** The target is committed, at this index. */
  | { readonly ticket: number; readonly kind: 'settled'; readonly index: Index }
  /** Nothing was proposed. `wait`: the reason is temporary, so a retry can succeed. */
  | { readonly ticket: number; readonly kind: 'refused'; readonly wait: boolean; readonly text: string }
  /** It was proposed, but this node has lost leadership before it was committed. */
  | { readonly ticket: number; readonly kind: 'lost' }

export interface SnapshotOffer {
  readonly from: MemberKey
  readonly meta: SnapshotMeta
}

export interface Persist {
  /** Increases with each write; `persisted` refers to it. */
  readonly writeId: number
  /** Term or vote, when changed: durable before the blocks are. */
  readonly hardState: HardState | null
  /** Remove all records above this index first; null for none. In one atomic write with `blocks`. */
  readonly truncateAfter: Index | null
  readonly blocks: readonly Block[]
  /** The log is intact again: set the last acknowledged log id to its end once this write is durable. */
  readonly markIntact: boolean
}

export interface PendingAppend {
  /** The first record that the peer neither holds nor has been sent. */
  readonly next: Index
  /** The append may contain entries; false while probing or when there are none. */
  readonly canSendEntries: boolean
  /** The append must be sent now even if it is empty: heartbeat, probe, read round or new commit index. */
  readonly sendEvenIfEmpty: boolean
}

/** The members as their leader sees them. */
export interface MemberHealth {
  /**
   * Milliseconds since the last reply of the member, or since this leader began to replicate to it. 0 for the leader
   * itself, Infinity for a node that is no member.
   */
  silentMs(key: MemberKey): number
  /**
   * Committed records that are missing on the member's disk. 0 for the leader itself. Infinity until the member has
   * acknowledged a record to this leader: a new leader does not know yet which members are gone.
   */
  lacks(key: MemberKey): number
  /** The member has announced that it stops, and has not started again. */
  isStopping(key: MemberKey): boolean
}

/** A live view: fields change with each step, so copy what is kept. */
export interface Status {
  readonly self: MemberKey
  readonly role: Role
  readonly term: Term
  readonly leader: MemberKey | null
  readonly membership: Membership
  readonly base: LogId
  readonly last: LogId
  /** The last index that is durable on this node. */
  readonly durable: Index
  readonly commit: Index
  /** The entry at the commit index. */
  readonly committed: LogId
  /** The highest commit index that this node has heard of, even if it lacks the entries. */
  readonly knownCommit: Index
  readonly logIntact: boolean
  /** This node has no state to apply entries to: as a leader it only replicates until another one takes over. */
  readonly awaitsSnapshot: boolean
  /** The state is missing or damaged: this node requests a snapshot from the leader. */
  readonly requestsSnapshot: boolean
  /** This node is the leader and accepts blocks; false during a leadership transfer. */
  readonly acceptsProposals: boolean
  /** When a leader steps down unless a quorum has replied; a leader that was paused may be past it. -Infinity for others. */
  readonly leadsUntil: number
  /**
   * When a quorum has last answered this leader: until then no other one has committed anything. -Infinity for others, and until an
   * entry of the leader's term is committed. Infinity for an only voter.
   */
  readonly quorumContactAt: number
  /** This node is the leader and its term has no entry yet: the owner must propose a no-op first. */
  readonly needsNoop: boolean
  /** The configuration that the owner must propose next on a leader; null for none. */
  readonly membershipToPropose: Membership | null
  /** The configuration that this leader was asked to change to, until the change ends; null for none. */
  readonly requestedMembership: Membership | null
  /** Members this node replicates to; empty unless it leads. */
  readonly peers: readonly MemberKey[]
  /** The last index up to which a peer's durable log is known to equal the leader's; 0 when unknown. */
  match(peer: MemberKey): Index
  /** The boot number of this peer at its last connection; 0 before the first. */
  bootNumber(peer: MemberKey): number
  /** When the leader last received a reply from this peer, by its own clock; -Infinity for other members. */
  lastContactAt(peer: MemberKey): number
  /** The health of the members at this time, on a leader. */
  memberHealth(now: number): MemberHealth
  /** The peer lacks entries that are compacted here, or has no state that belongs to its log. */
  needsSnapshot(peer: MemberKey): boolean
  /** The replication mode of the peer on the leader. */
  mode(peer: MemberKey): 'probe' | 'replicate' | 'snapshot'
}
