// Leadership transfer on request: validates it and observes its outcome.
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { defaultConfig } from '../../raft/config.ts'
import type { Status } from '../../raft/interface.ts'
import { type MemberKey, type Membership, nodeIdOf } from '../../raft/types.ts'
import { latestMember } from './target-membership.ts'

export interface TransferRequest {
  readonly op: 'transfer'
  readonly id: string | null
}

/** If the leader has not begun the transfer after this time, the attempt has failed. */
const beginMsMax = 300

export function validateTransfer({ id }: TransferRequest, membership: Membership): string | null {
  const { voters } = membership
  if (id === null) return voters.length > 1 ? null : 'there is no other voter'
  const member = latestMember(membership, id)
  if (member === undefined) return `no member ${id}`
  return voters.includes(member.key) ? null : `${id} is a learner`
}

/** Observes a transfer that the leader has been asked for. */
export function watchTransfer(status: Status, to: MemberKey | null, env: Env) {
  const requestedAt = env.now()
  const { term } = status
  let begun = false
  return {
    hasBegun: (): boolean => begun,
    /** Returns the id of the new leader, or why the transfer failed; null while it is in progress. */
    look(deadline: number): string | StrettoError | null {
      const { role, leader, acceptsProposals } = status
      const now = env.now()
      if (leader !== null && leader !== status.self) return nodeIdOf(leader)
      // The transfer failed, and this node leads again.
      const isBack = role === 'leader' && (status.term > term || (begun && acceptsProposals))
      begun ||= role === 'leader' && !acceptsProposals
      if (isBack || (role === 'leader' && (now >= deadline || (!begun && now >= requestedAt + beginMsMax)))) {
        const isSilent = to !== null && status.memberHealth(now).silentMs(to) > defaultConfig.electionTimeoutMsMin
        const reason = isSilent ? 'is not reachable' : 'is behind, too slow or stopping'
        const text = to === null ? 'no other voter can take over' : `${nodeIdOf(to)} ${reason}`
        // After any other code, the client would retry and report the refusal of a follower instead.
        return new StrettoError('CONDITION_FAILED', `leadership cannot be transferred: ${text}`, {
          fate: 'not-applied'
        })
      }
      if (now < deadline) return null
      const fate = begun ? 'unknown' : 'not-applied'
      return new StrettoError('TIMED_OUT', 'no other node became leader in time', { fate })
    }
  }
}
