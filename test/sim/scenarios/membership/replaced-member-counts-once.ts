// In a joint configuration, a node with a replaced disk counts only in one half, and its former identity in the other.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { keyOf } from '../../../helpers/raft/raft-cluster.ts'
import { SingleCore, self } from '../../../helpers/raft/single-core.ts'

const former = 'n2.00000000000000aa'
const present = 'n2.00000000000000bb'
const third = keyOf(3)

/**
 * {n1, n2 with its former disk, n3} changes to {n1, n2 with its new disk, n3}. n1 and the new n2 are a majority of the
 * new half only. The former n2 and n3 could elect a leader without their entries.
 */
export function scenario(): void {
  const membership = {
    voters: [self, present, third],
    outgoing: [self, former, third],
    learners: [],
    members: []
  }
  const candidate = new SingleCore({ membership })
  const vote = (node: SingleCore, from: string, pre: boolean): void => {
    const { term } = node.core.status
    const round = pre ? 1 : 2
    const message = { kind: 'vote-reply', pre, campaignNumber: round, granted: true, reason: null } as const
    node.step({ kind: 'receive', envelope: { from, to: self, term: pre ? term + 1 : term, message } })
  }
  candidate.timeout()
  vote(candidate, third, true)
  check(candidate.core.status.role === 'candidate', 'IX1', () => 'it does not campaign')
  vote(candidate, present, false)
  check(candidate.core.status.role === 'candidate', 'IS1', () => 'it leads with a majority of only one half')
  vote(candidate, third, false)
  check(candidate.core.status.role === 'leader', 'IL1', () => 'it does not lead with a majority of each half')

  const leader = candidate
  leader.propose()
  const { last, term } = leader.core.status
  const acknowledge = (from: string): void => {
    const message = { kind: 'append-reply', match: last.index, reject: null, round: 0, leaseMs: 0 } as const
    leader.step({ kind: 'receive', envelope: { from, to: self, term, message } })
  }
  acknowledge(present)
  check(leader.commit < last.index, 'IS4', () => 'an entry is committed by one half')
  acknowledge(third)
  check(leader.commit === last.index, 'IL1', () => 'an entry on a majority of each half is not committed')
}
