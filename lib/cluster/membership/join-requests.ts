// Join requests that the leader has received. Kept in memory only.
import type { Env } from '../../base/env.ts'
import type { MemberKey, Membership, NodeId } from '../../raft/types.ts'
import type { WaitingNode } from './target-membership.ts'

/** A request expires after this time. A node that still waits repeats it several times before then. */
const freshMs = 5_000
const joinRequestsMax = 256

interface ReceivedJoinRequest extends WaitingNode {
  readonly at: number
}

/** The nodes that are waiting to be admitted. */
export class JoinRequests {
  readonly #env: Env
  readonly #requests = new Map<NodeId, ReceivedJoinRequest>()
  /** Members that joined by their own request, and that no operator has added yet. */
  readonly #selfJoined = new Set<MemberKey>()
  /** The addresses that members have reported, with a proof where one is needed. */
  readonly #moves = new Map<MemberKey, { readonly address: string; readonly at: number }>()

  constructor(env: Env) {
    this.#env = env
  }

  add({ id, incarnation, address, learner, refusal = null }: WaitingNode): void {
    this.#requests.delete(id)
    this.#requests.set(id, { id, incarnation, address, learner, refusal, at: this.#env.now() })
    for (const oldest of this.#requests.keys()) {
      if (this.#requests.size <= joinRequestsMax) break
      this.#requests.delete(oldest)
    }
  }

  /** The latest join request for this id; null if the node does not repeat it any more. */
  of(id: NodeId): WaitingNode | null {
    const latest = this.#requests.get(id)
    return latest === undefined || this.#env.now() - latest.at > freshMs ? null : latest
  }

  get all(): (WaitingNode & { readonly ageMs: number })[] {
    const now = this.#env.now()
    return [...this.#requests.values()]
      .map(({ at, ...request }) => ({ ...request, ageMs: now - at }))
      .filter(({ ageMs }) => ageMs <= freshMs)
  }

  addMove(key: MemberKey, address: string): void {
    const now = this.#env.now()
    for (const [other, { at }] of this.#moves) if (now - at > freshMs) this.#moves.delete(other)
    this.#moves.set(key, { address, at: now })
  }

  /** Returns the address that the member has recently reported; null if there is no such report. */
  moveOf(key: MemberKey): string | null {
    const move = this.#moves.get(key)
    return move === undefined || this.#env.now() - move.at > freshMs ? null : move.address
  }

  /**
   * Notes that an operator has run `members add` for this member. Returns true the first time for a member that has
   * joined by its own request, so that the command does not fail merely because the node was quicker.
   */
  noteAdded(key: MemberKey): boolean {
    return this.#selfJoined.delete(key)
  }

  changed(before: Membership, after: Membership): void {
    for (const { key, id } of after.members) {
      if (before.members.some(member => member.key === key)) continue
      this.#requests.delete(id)
      if (this.#selfJoined.size < joinRequestsMax) this.#selfJoined.add(key)
    }
    for (const { key } of before.members) {
      if (after.members.some(member => member.key === key)) continue
      this.#selfJoined.delete(key)
    }
  }
}
