// Decides on the leader whether the cluster has room for a node that can also serve its application as a client.
//
// Each member costs the leader a link and heartbeats. Members that are stopping or disconnected hold no place, so that
// the new instances of a deploy are admitted while the old voters still wait for successors
// (`node/health/voter-policy.ts`).
import type { Env } from '../../base/env.ts'
import type { Node } from '../../node/node.ts'
import type { MemberKey, NodeId } from '../../raft/types.ts'

/** Enforces the limit on the number of members. */
export class MemberLimit {
  readonly #env: Pick<Env, 'now'>
  /** A new member holds its place before it has connected. */
  readonly #admittedAt = new Map<MemberKey, number>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  onAdmitted(key: MemberKey): void {
    this.#admittedAt.set(key, this.#env.now())
  }

  /** A node with the id of a member always has a place: it is that member, or replaces it. */
  hasRoom(id: NodeId, { raft, voters, limits }: Pick<Node, 'raft' | 'voters' | 'limits'>): boolean {
    const now = this.#env.now()
    for (const [key, at] of this.#admittedAt) if (now - at > limits.voterAwayMs) this.#admittedAt.delete(key)
    const { self, membership } = raft.status
    if (membership.members.some(member => member.id === id)) return true
    const health = raft.status.memberHealth(now)
    const isPresent = (key: MemberKey): boolean => key === self || voters.isConnected(key) || this.#admittedAt.has(key)
    return membership.members.filter(({ key }) => isPresent(key) && !health.isStopping(key)).length < limits.membersMax
  }
}
