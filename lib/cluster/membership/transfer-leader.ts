// Leadership transfer on request: validates it and observes its outcome.
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { Status } from '../../raft/interface.ts'
import { type Membership, nodeIdOf } from '../../raft/types.ts'
import { latestMember } from './target-membership.ts'

export interface TransferRequest {
  readonly op: 'transfer'
  readonly id: string | null
}

/** If the leader has not begun the transfer after this time, the attempt fails as UNAVAILABLE. */
const beginMsMax = 300

export function validateTransfer({ id }: TransferRequest, membership: Membership): string | null {
  const { voters } = membership
  if (id === null) return voters.length > 1 ? null : 'there is no other voter'
  const member = latestMember(membership, id)
  if (member === undefined) return `no member ${id}`
  return voters.includes(member.key) ? null : `${id} is a learner`
}

/** Observes a transfer that the leader has been asked for. */
export function watchTransfer(status: Status, env: Env) {
  const requestedAt = env.now()
  const { term } = status
  let begun = false
  return {
    /** Returns the id of the new leader, or why the transfer failed; null while it is in progress. */
    look(deadline: number): string | StrettoError | null {
      const { role, leader, acceptsProposals } = status
      const now = env.now()
      if (leader !== null && leader !== status.self) return nodeIdOf(leader)
      // The transfer failed, and this node leads again.
      const isBack = role === 'leader' && (status.term > term || (begun && acceptsProposals))
      begun ||= role === 'leader' && !acceptsProposals
      if (isBack || now >= deadline) {
        return new StrettoError('TIMED_OUT', 'no other node became leader in time', {
          fate: begun ? 'unknown' : 'not-applied'
        })
      }
      if (role === 'leader' && !begun && now - requestedAt > beginMsMax) {
        return new StrettoError('UNAVAILABLE', 'leadership cannot be transferred now', { fate: 'not-applied' })
      }
      return null
    }
  }
}
