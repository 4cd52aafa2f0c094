// Links, votes and acknowledgements of nodes outside the configuration do not count.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { keyOf } from '../../../helpers/raft/raft-cluster.ts'
import { SingleCore, self } from '../../../helpers/raft/single-core.ts'

/** Node 1 of {1, 2, 3} campaigns and leads. Nodes 4 and 5 grant and acknowledge all its requests. */
export function scenario(): void {
  const node = new SingleCore()
  const strangers = [4, 5]
  node.timeout()
  for (const [pre, role] of [
    [true, 'pre-candidate'],
    [false, 'candidate']
  ] as const) {
    const term = node.core.status.term + (pre ? 1 : 0)
    const message = { kind: 'vote-reply', pre, campaignNumber: pre ? 1 : 2, granted: true, reason: null } as const
    for (const stranger of strangers) node.receive(stranger, term, message)
    check(node.core.status.role === role, 'IS1', () => 'it is elected by non-members')
    node.receive(2, term, message)
  }
  check(node.core.status.leader === self, 'IX1', () => 'it does not lead')
  node.propose()
  const { index } = node.core.status.last
  for (const stranger of strangers) node.reply(stranger, index)
  check(node.commit < index, 'IS4', () => 'an entry is committed by non-members')
  check(!node.core.status.peers.includes(keyOf(4)), 'IS4', () => 'a non-member gets entries')
  node.reply(2, index)
  check(node.commit === index, 'IL1', () => 'an entry on a majority is not committed')
}
