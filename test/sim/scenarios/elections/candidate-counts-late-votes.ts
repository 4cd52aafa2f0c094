// The election of a candidate and its next pre-votes run side by side, and the failure of one does not end the other.
import type { Envelope, VoteRequest } from '../../../../lib/raft/message.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SingleCore } from '../../../helpers/raft/single-core.ts'

/** Both other voters answer the request. */
function answer(node: SingleCore, [request]: readonly Envelope[], granted: boolean): Envelope[] {
  const { pre, campaignNumber } = request!.message as VoteRequest
  const reply = { kind: 'vote-reply', pre, campaignNumber, granted, reason: granted ? null : 'log' } as const
  return [2, 3].flatMap(voter => node.receive(voter, request!.term, reply))
}

function candidateInPreVote() {
  const node = new SingleCore()
  const election = answer(node, node.timeout(), true)
  node.timeout()
  const preVote = node.timeout()
  const expect = (role: string, term: number, when: string): void => {
    const { status } = node.core
    const isRight = status.role === role && status.term === term
    check(isRight, 'IL20', () => `the node is a ${status.role} of term ${status.term} ${when}`)
  }
  expect('candidate', 1, 'during its next pre-vote')
  return { node, election, preVote, expect }
}

export function scenario(): void {
  for (const outcome of ['open', 'lost', 'yielded']) {
    const { node, election, preVote, expect } = candidateInPreVote()
    if (outcome === 'lost') answer(node, preVote, false)
    if (outcome === 'yielded') {
      node.vote(2, 2, { term: 1, index: 1 }, { pre: true })
      answer(node, preVote, true)
    }
    expect('candidate', 1, `with a pre-vote that is ${outcome}`)
    answer(node, election, true)
    expect('leader', 1, `after late votes, with a pre-vote that is ${outcome}`)
  }

  const { node, election, preVote, expect } = candidateInPreVote()
  answer(node, election, false)
  answer(node, preVote, true)
  expect('candidate', 2, 'after it has lost its election and won its pre-vote')
  answer(node, election, true)
  expect('candidate', 2, 'after votes of an earlier term')
}
