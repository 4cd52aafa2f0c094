// The rules of reads and read leases (thesis 6.4), which a cluster of cores must follow in each step.
//
// - A leader confirms a read only if a quorum has replied to it in its term, with replies sent after the read began.
// - A leader has a lease only while a quorum is bound by its promises. Promises do not count if they were made before
//   the leader last slept or proposed a membership.
//
// The model knows when each message was really sent, so it needs no round numbers. It rejects a read that lacks this
// evidence even if its result happens to be current, which it is unless another leader has committed meanwhile.
import type { Input, Ready } from '../../../lib/raft/interface.ts'
import type { Envelope } from '../../../lib/raft/message.ts'
import type { MemberKey, Membership } from '../../../lib/raft/types.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import type { CoreCluster, Member } from '../../helpers/raft/raft-cluster.ts'
import { hasQuorum } from './membership.ts'

interface Reply {
  /** The step of the cluster in which it was sent. */
  readonly step: number
  /** The true time until which its sender does not vote. */
  readonly boundUntil: number
}

const noReply: Reply = { step: 0, boundUntil: 0 }

/** Observes a cluster, and throws a `Violation` in the step that breaks a rule. */
export class ReadModel {
  /** How often each case was checked. */
  readonly checked = { reads: 0, forwardedReads: 0, jointReads: 0, leases: 0 }
  readonly #cluster: CoreCluster
  readonly #sent = new WeakMap<Envelope, Reply>()
  /** The latest reply that has arrived, by term, receiver and sender. */
  readonly #received = new Map<string, Reply>()
  /** The step in which each read began, by member and number. */
  readonly #begun = new Map<string, number>()
  /** The step in which each member last had to end its lease. */
  readonly #leaseEnded = new Map<MemberKey, number>()
  /** The membership with which the current turn began. The turn may propose another one after it has counted. */
  #membershipBefore: Membership | null = null
  #step = 0

  constructor(cluster: CoreCluster) {
    this.#cluster = cluster
    cluster.onStep = (member, input) => this.#onStep(member, input)
    cluster.onSend = envelope => this.#onSend(envelope)
    cluster.onReady = (member, ready) => this.#onReady(member, ready)
  }

  #onStep(member: Member, input: Input): void {
    const step = ++this.#step
    this.#checkLease(member)
    if (input.kind !== 'propose') this.#membershipBefore = member.core.status.membership
    if (input.kind === 'read') this.#begun.set(`${member.key} ${input.ticket}`, step)
    if (input.kind === 'slept' || (input.kind === 'propose' && input.block.membership !== null))
      this.#leaseEnded.set(member.key, step)
    if (input.kind !== 'receive') return
    const { term, to, from } = input.envelope
    const link = `${term} ${to} ${from}`
    const reply = this.#sent.get(input.envelope) ?? noReply
    if (reply.step > (this.#received.get(link) ?? noReply).step) this.#received.set(link, reply)
  }

  #onSend(envelope: Envelope): void {
    const { from, to, message } = envelope
    const sender = this.#cluster.members.get(from)!
    if (message.kind === 'read-index') this.#begun.set(`${from} ${message.number}`, this.#step)
    // A reply with round 0 may only report the term of its sender, and promise nothing.
    if (message.kind === 'append-reply' && message.round > 0)
      this.#sent.set(envelope, { step: this.#step, boundUntil: this.#cluster.now + message.leaseMs / sender.rate })
    if (message.kind === 'read-index-reply' && message.index !== null) this.#checkRead(sender, to, message.number)
  }

  #onReady(member: Member, { reads }: Ready): void {
    if (member.core.status.role === 'leader')
      for (const { ticket } of reads) this.#checkRead(member, member.key, ticket)
  }

  /** The request of `reader` counts as its reply. */
  #checkRead(leader: Member, reader: MemberKey, number: number): void {
    const begun = this.#begun.get(`${reader} ${number}`)!
    const { membership } = leader.core.status
    const isConfirmed = [membership, this.#membershipBefore!].some(each =>
      this.#hasQuorum(leader, each, ({ step }, voter) => voter === reader || step > begun)
    )
    check(isConfirmed, 'IK1', () => `${leader.key} confirms a read of ${reader} without later replies of a quorum`)
    this.checked[reader === leader.key ? 'reads' : 'forwardedReads']++
    if (membership.outgoing !== null) this.checked.jointReads++
  }

  #checkLease(member: Member): void {
    if (member.core.leaseIndex(this.#cluster.timeOf(member)) === null) return
    const ended = this.#leaseEnded.get(member.key) ?? 0
    const binds = ({ step, boundUntil }: Reply): boolean => step > ended && boundUntil > this.#cluster.now
    const isPromised = this.#hasQuorum(member, member.core.status.membership, binds)
    check(isPromised, 'IK1', () => `${member.key} has a lease without the promises of a quorum`)
    this.checked.leases++
  }

  #hasQuorum(
    { key, core }: Member,
    membership: Membership,
    counts: (reply: Reply, voter: MemberKey) => boolean
  ): boolean {
    const replyOf = (voter: MemberKey): Reply => this.#received.get(`${core.status.term} ${key} ${voter}`) ?? noReply
    const halves = { ...membership, outgoing: membership.outgoing ?? [] }
    return hasQuorum(halves, voter => voter === key || counts(replyOf(voter), voter))
  }
}
