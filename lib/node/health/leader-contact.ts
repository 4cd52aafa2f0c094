// Tracks the contact with the leader that this node follows: adopts its cluster time, and measures
// how stale the state is.
import type { Env } from '../../base/env.ts'
import type { Raft } from '../../raft/interface.ts'
import type { Envelope } from '../../raft/message.ts'
import type { Index } from '../../raft/types.ts'
import type { ClusterTime } from '../../state/cluster-time.ts'

/** Before the first contact the state may be of any age: this is more than any read allows. */
export const unknownAgeMs = 31_536_000_000

/** What this node knows about when it last heard from a leader. */
export class LeaderContact {
  readonly #env: Pick<Env, 'now' | 'sleptMs'>
  readonly #raft: Pick<Raft, 'status'>
  readonly #clusterTime: Pick<ClusterTime, 'observe'>
  readonly #applied: () => Index
  #at = Number.NEGATIVE_INFINITY
  /** At this time the state had all that was committed. */
  #upToDateAt = Number.NEGATIVE_INFINITY
  /** The state has to reach this commit index, the highest one at this time; Infinity for none. */
  #awaitedCommit: Index = 0
  #awaitedAt = Number.POSITIVE_INFINITY
  /** On a leader: when it checks the quorum next, and how long the computer had slept at the last check. */
  #checkedUntil = Number.NEGATIVE_INFINITY
  #sleptMs = 0

  constructor(
    env: Pick<Env, 'now' | 'sleptMs'>,
    raft: Pick<Raft, 'status'>,
    clusterTime: Pick<ClusterTime, 'observe'>,
    applied: () => Index
  ) {
    this.#env = env
    this.#raft = raft
    this.#clusterTime = clusterTime
    this.#applied = applied
  }

  /** Since the last append of a leader, or since this node led. */
  get sinceMs(): number {
    return this.#leads ? this.#sleptSinceCheckMs : Math.min(unknownAgeMs, this.#time - this.#at)
  }

  /** How old the state may be: a node in contact may have a slow disk, or much to apply. */
  get stateAgeMs(): number {
    this.noteRole()
    this.#noteApplied()
    return Math.min(unknownAgeMs, this.#time - this.#upToDateAt)
  }

  /** Call it in each turn. */
  noteRole(): void {
    if (!this.#leads) return
    const { leadsUntil, commit, quorumContactAt } = this.#raft.status
    if (leadsUntil !== this.#checkedUntil) {
      this.#checkedUntil = leadsUntil
      this.#sleptMs = this.#env.sleptMs?.() ?? 0
    } else if (this.#sleptSinceCheckMs > 0) return
    this.#at = this.#time
    this.#await(commit, Math.max(0, this.#env.now() - quorumContactAt))
  }

  /** After a pause of the process, another node may lead by now. */
  get #leads(): boolean {
    const { role, leadsUntil } = this.#raft.status
    return role === 'leader' && this.#env.now() <= leadsUntil
  }

  /** A leader notices only at its next check of the quorum that others have gone on while its computer slept. */
  get #sleptSinceCheckMs(): number {
    return (this.#env.sleptMs?.() ?? 0) - this.#sleptMs
  }

  /** Call it after the core has processed the message. */
  received({ term, message }: Envelope): void {
    const { status } = this.#raft
    if (message.kind !== 'append' || term !== status.term || status.role === 'leader') return
    this.#at = this.#time
    this.#clusterTime.observe(message.time, term)
    this.#await(message.commit, message.quorumSilentMs ?? 0)
  }

  /** `commit` was the highest commit index `ageMs` before this contact. */
  #await(commit: Index, ageMs: number): void {
    this.#noteApplied()
    const at = this.#at - ageMs
    if (this.#awaitedAt !== Number.POSITIVE_INFINITY || at <= this.#upToDateAt) return
    this.#awaitedCommit = commit
    this.#awaitedAt = at
  }

  #noteApplied(): void {
    if (this.#awaitedAt === Number.POSITIVE_INFINITY || this.#applied() < this.#awaitedCommit) return
    this.#upToDateAt = this.#awaitedAt
    this.#awaitedAt = Number.POSITIVE_INFINITY
  }

  /** The clock stops while the computer sleeps, but not the leader. */
  get #time(): number {
    return this.#env.now() + (this.#env.sleptMs?.() ?? 0)
  }
}
