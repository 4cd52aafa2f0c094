// Only a pre-candidate yields, and it does so again only after it has followed a leader or led itself.
import type { Envelope, VoteRequest } from '../../../../lib/raft/message.ts'
import { logOrigin, type Role } from '../../../../lib/raft/types.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SingleCore } from '../../../helpers/raft/single-core.ts'

const laterLog = { term: 1, index: 2 }

export function scenario(): void {
  const node = new SingleCore({ log: [1] })
  const { status } = node.core
  const requestPreVote = (last = laterLog): Envelope[] => node.vote(2, status.term + 1, last, { pre: true })
  const campaignsAgainstOlderLog = (): boolean =>
    requestPreVote(logOrigin).some(({ message }) => message.kind === 'vote')
  const expectRole = (role: Role, when: string): void => {
    requestPreVote()
    check(status.role === role, 'IL15', () => `the node is a ${status.role} ${when}`)
  }
  const answer = ([request]: readonly Envelope[], granted: boolean): void => {
    const { pre, campaignNumber } = request!.message as VoteRequest
    const reason = granted ? null : 'leader'
    node.receive(2, request!.term, { kind: 'vote-reply', pre, campaignNumber, granted, reason })
  }

  answer(node.timeout(), true)
  expectRole('candidate', 'after it has won its pre-vote')
  node.vote(3, status.term + 1, laterLog)
  node.timeout()
  expectRole('follower', 'in the first pre-vote that meets another')
  check(!campaignsAgainstOlderLog(), 'IL15', () => 'the node campaigns again right after it has yielded')
  answer(node.timeout(), false)
  expectRole('pre-candidate', 'after it has yielded once')
  check(campaignsAgainstOlderLog(), 'IL15', () => 'a node that has yielded before does not repeat a refused pre-vote')

  node.append(3, status.term, status.last, [])
  node.timeout()
  expectRole('follower', 'after it has followed a leader')
  node.lead()
  node.vote(3, status.term + 1, laterLog, { force: true })
  node.timeout()
  expectRole('follower', 'after it has led')
}
