// What a node does only while it leads: it advances the cluster time, and proposes the queued writes together with
// records of its own, which end leases, raise the machine version and compare the states of the replicas.
import { encodeProposal, recordKind } from '../protocol/record.ts'
import type { MemberKey } from '../raft/types.ts'
import type { StateHashExchange } from './apply/state-hash-exchange.ts'
import type { VersionUpgrade } from './health/version-upgrade.ts'
import type { WriteTimeline } from './health/write-timeline.ts'
import type { NodeContext } from './node-run.ts'
import type { Replication } from './replication/replicator.ts'
import type { LeaseExpiry } from './requests/lease-expiry.ts'
import type { Proposer } from './requests/proposer.ts'

interface LeaderDutiesParts extends NodeContext {
  readonly proposer: Proposer
  readonly expiry: LeaseExpiry
  readonly upgrade: VersionUpgrade
  readonly stateHashExchange: StateHashExchange
  readonly replication: Replication
  readonly writeTimeline: WriteTimeline
}

/** Takes up the work of a leader after an election, does it in each turn, and ends it with the leadership. */
export class LeaderDuties {
  readonly #parts: LeaderDutiesParts
  #isActive = false
  /** The term of the last known leader. */
  #leaderTerm = 0
  /** When this leader next checks whether it must propose a version or hash record. */
  #ownRecordDueAt = 0
  /** The voters for whose stop the cluster time has been recorded. */
  #stopping: readonly MemberKey[] = []

  constructor(parts: LeaderDutiesParts) {
    this.#parts = parts
  }

  /** Whether this node was the leader in the last turn. */
  get isActive(): boolean {
    return this.#isActive
  }

  /** Call it in each turn of a leader. */
  propose(now: number): void {
    const { raft, run, clusterTime, proposer, expiry, scheduleTurn } = this.#parts
    if (!this.#isActive) this.#begin(now)
    // Without a state this leader only replicates its log: it cannot know which leases or upgrades are due.
    if (raft.status.awaitsSnapshot || run.isSealed) return void proposer.propose(now)
    const expiryRecord = expiry.recordToPropose(clusterTime.advance(now))
    const expiryIndex = proposer.propose(now, this.#timeRecord(now) ?? this.#ownRecord(now), expiryRecord)
    if (expiryRecord !== null) expiry.proposed(expiryIndex, clusterTime.time)
    if (proposer.mayPropose(now)) scheduleTurn()
  }

  /** When there is next something to propose; Infinity if there is nothing. */
  wakeAt(now: number): number {
    if (!this.#isActive) return Number.POSITIVE_INFINITY
    const { clusterTime, proposer, expiry } = this.#parts
    return Math.min(expiry.wakeAt(now, clusterTime.time), proposer.wakeAt(now))
  }

  /** Role, term, leader or membership have changed. */
  onStatusChanged(): void {
    const { leader, term, role } = this.#parts.raft.status
    if (leader !== null && term !== this.#leaderTerm) {
      this.#leaderTerm = term
      this.#parts.counters.leaderChanges++
    }
    if (role !== 'leader' && this.#isActive) this.#end()
  }

  #begin(now: number): void {
    const { counters, clusterTime, machine, expiry } = this.#parts
    this.#isActive = true
    this.#ownRecordDueAt = 0
    counters.elections++
    clusterTime.lead(now, machine.time)
    expiry.lead(clusterTime.time)
  }

  #end(): void {
    const { env, clusterTime, replication, writeTimeline, proposer } = this.#parts
    this.#isActive = false
    clusterTime.follow()
    replication.onLeadershipLost()
    writeTimeline.clear()
    proposer.onLeadershipLost(env.now())
  }

  /**
   * Cluster time is durable only in records, and any voter that stops may take the majority with it. So each stop gets
   * a no-op. A machine with `dueAt` says when time matters to it, and `lease-expiry.ts` records it then.
   */
  #timeRecord(now: number): Uint8Array | null {
    const { raft, machine } = this.#parts
    if (machine.inner.dueAt !== undefined || !raft.status.acceptsProposals) return null
    const health = raft.status.memberHealth(now)
    const before = this.#stopping
    this.#stopping = raft.status.membership.voters.filter(key => health.isStopping(key))
    return this.#stopping.every(key => before.includes(key)) ? null : encodeProposal(recordKind.noop, new Uint8Array(0))
  }

  /** Returns the version or hash record that this leader must propose now, or null. */
  #ownRecord(now: number): Uint8Array | null {
    if (now < this.#ownRecordDueAt) return null
    const { limits, upgrade, stateHashExchange } = this.#parts
    this.#ownRecordDueAt = now + limits.sweepMs
    return upgrade.recordToPropose(now) ?? stateHashExchange.recordToPropose(now)
  }
}
