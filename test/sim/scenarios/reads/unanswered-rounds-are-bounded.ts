// A leader without replies keeps a limited number of rounds and reads. One reply then confirms all of those rounds.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SingleCore } from '../../../helpers/raft/single-core.ts'

export function scenario(): void {
  const node = new SingleCore({ config: { readRoundsMax: 4, readsWaitingMax: 6 } })
  const tickets = (kind: 'reads' | 'refused'): string =>
    node.readies.flatMap(ready => ready[kind].map(({ ticket }) => ticket)).join()
  node.lead()
  node.propose()
  node.reply(2, 1)
  for (let ticket = 1; ticket <= 7; ticket++) {
    node.step({ kind: 'read', ticket })
    node.now += 10
  }
  const { round } = node.send(2)!
  check(round === 4, 'IL14', () => `${round} rounds are under way`)
  check(tickets('refused') === '7', 'IL14', () => `the refused reads are [${tickets('refused')}]`)
  node.reply(2, 1, { round: round + 1 })
  check(tickets('reads') === '', 'IK1', () => 'the reply to a round that has not begun has confirmed reads')
  node.reply(2, 1, { round })
  check(tickets('reads') === '1,2,3,4', 'IL14', () => `the confirmed reads are [${tickets('reads')}]`)
}
