// When a candidate begins its pre-vote again because another node asks for votes.
import { t } from 'tap'
import type { Envelope, VoteRequest } from '../../lib/raft/message.ts'
import type { LogId } from '../../lib/raft/types.ts'
import { SingleCore } from '../helpers/raft/single-core.ts'

const olderLog = { term: 1, index: 1 }

/** One of five voters in term 2. Its log ends with three entries of term 1, and it knows that index 3 is committed. */
function createVoter(): SingleCore {
  const node = new SingleCore({ count: 5, log: [1, 1, 1] })
  node.append(5, 2, { term: 2, index: 3 }, [], 3)
  return node
}

function answer(node: SingleCore, from: number, requests: readonly Envelope[], granted: boolean): Envelope[] {
  const { term, message } = requests[0]!
  const { pre, campaignNumber } = message as VoteRequest
  return node.receive(from, term, {
    kind: 'vote-reply',
    pre,
    campaignNumber,
    granted,
    reason: granted ? null : 'leader'
  })
}

function asksAgain(node: SingleCore, from: number, last: LogId): boolean {
  return node.vote(from, node.core.status.term + 1, last, { pre: true }).some(({ message }) => message.kind === 'vote')
}

t.test('a pre-vote is repeated once if a voter that has refused it campaigns with an older log', async t => {
  const node = createVoter()
  answer(node, 2, node.timeout(), false)
  t.notOk(asksAgain(node, 3, olderLog), 'this voter may still grant the first request')
  t.ok(asksAgain(node, 2, olderLog))
  t.notOk(asksAgain(node, 2, olderLog))
})

t.test('of two candidates that refuse each other, the one with the older log does not ask again', async t => {
  const node = createVoter()
  answer(node, 2, node.timeout(), false)
  t.match(node.vote(2, 3, { term: 2, index: 2 }, { pre: true }), { length: 1, 0: { message: { reason: 'log' } } })
})

t.test('a candidate that has won its pre-vote keeps its election', async t => {
  const node = createVoter()
  const preVote = node.timeout()
  answer(node, 3, preVote, true)
  answer(node, 2, answer(node, 4, preVote, true), false)
  t.notOk(asksAgain(node, 2, olderLog))
  t.equal(node.core.status.role, 'candidate')
})
