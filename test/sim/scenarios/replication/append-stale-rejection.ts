// A late or repeated rejection does not make the leader send entries that the peer has since acknowledged.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { keyOf } from '../../../helpers/raft/raft-cluster.ts'
import { blockAfter, SingleCore } from '../../../helpers/raft/single-core.ts'

/** Peer 2 rejects a probe, catches up and acknowledges everything. Then its rejection arrives again. */
export function scenario(): void {
  const node = new SingleCore({ log: [1, 1, 1] })
  node.lead()
  node.propose()
  const { index } = node.core.status.last
  const reject = { index: 3, hint: { index: 1, term: 1 } }
  node.reply(2, 0, { reject })
  const due = node.core.pendingAppend(keyOf(2), node.now)
  check(due?.next === 2, 'IX1', () => `it is probed before ${due?.next}`)
  node.send(2)
  node.reply(2, 1)
  node.send(2, [blockAfter(1, 1, 2), blockAfter(3, node.core.status.term)])
  node.reply(2, index)
  check(node.core.status.match(keyOf(2)) === index, 'IX1', () => 'it has not caught up')
  node.reply(2, 0, { reject })
  const next = node.core.pendingAppend(keyOf(2), node.now)?.next ?? index + 1
  check(next > index, 'IS7', () => `${next} is next for a peer that has acknowledged ${index}`)
}
