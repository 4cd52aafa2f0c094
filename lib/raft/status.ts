// Status of the core: a live view for its owner.
import type { MemberHealth, Status } from './interface.ts'
import { quorumContactAt } from './leader.ts'
import { memberHealth } from './member-health.ts'
import { membershipToPropose } from './membership-change.ts'
import type { Progress } from './progress.ts'
import type { RaftState } from './state.ts'
import type { Index, LogId, MemberKey, Membership, Role, Term } from './types.ts'

const nobody: readonly MemberKey[] = []

/** Implements `Status` with getters on the state of the core, so that reading it copies nothing. */
export class StatusView implements Status {
  readonly #state: RaftState

  constructor(state: RaftState) {
    this.#state = state
  }

  get self(): MemberKey {
    return this.#state.self
  }

  get role(): Role {
    return this.#state.role
  }

  get term(): Term {
    return this.#state.term
  }

  get leader(): MemberKey | null {
    return this.#state.leader
  }

  get membership(): Membership {
    return this.#state.memberships.current
  }

  get base(): LogId {
    return this.#state.log.base
  }

  get last(): LogId {
    return this.#state.log.last
  }

  get durable(): Index {
    return this.#state.log.durable
  }

  get commit(): Index {
    return this.#state.log.commit
  }

  get committed(): LogId {
    const { commit, trail } = this.#state.log
    return { term: trail.termAt(commit), index: commit }
  }

  /** The highest commit index that a leader has reported, even if this node does not have the entries yet. */
  get knownCommit(): Index {
    return Math.max(this.#state.knownCommit, this.#state.log.commit)
  }

  get logIntact(): boolean {
    return this.#state.logIntact
  }

  get isStopping(): boolean {
    return this.#state.isStopping
  }

  get acceptsProposals(): boolean {
    return this.#state.leaderState !== null && this.#state.leaderState.transfer === null
  }

  get leadsUntil(): number {
    return this.#state.leaderState?.leadsUntil ?? Number.NEGATIVE_INFINITY
  }

  get quorumContactAt(): number {
    return quorumContactAt(this.#state)
  }

  get needsNoop(): boolean {
    return this.#state.leaderState !== null && this.#state.log.last.term !== this.#state.term
  }

  get membershipToPropose(): Membership | null {
    return membershipToPropose(this.#state)
  }

  get requestedMembership(): Membership | null {
    return this.#state.leaderState?.change?.target ?? null
  }

  get peers(): readonly MemberKey[] {
    return this.#state.leaderState?.peers ?? nobody
  }

  match(peer: MemberKey): Index {
    return this.#state.leaderState?.progress.get(peer)?.match ?? 0
  }

  bootNumber(peer: MemberKey): number {
    return this.#state.boots.get(peer) ?? 0
  }

  lastContactAt(peer: MemberKey): number {
    return this.#state.leaderState?.progress.get(peer)?.lastContactAt ?? Number.NEGATIVE_INFINITY
  }

  hasReplied(peer: MemberKey): boolean {
    return this.lastContactAt(peer) > (this.#state.leaderState?.since ?? Number.POSITIVE_INFINITY)
  }

  memberHealth(now: number): MemberHealth {
    return memberHealth(this.#state, now)
  }

  get awaitsSnapshot(): boolean {
    return this.#state.awaitsSnapshot
  }

  get requestsSnapshot(): boolean {
    return this.#state.requestsSnapshot
  }

  needsSnapshot(peer: MemberKey): boolean {
    const progress = this.#state.leaderState?.progress.get(peer)
    return progress !== undefined && (progress.mode === 'snapshot' || progress.requestedSnapshot)
  }

  mode(peer: MemberKey): Progress['mode'] {
    return this.#state.leaderState?.progress.get(peer)?.mode ?? 'probe'
  }
}
