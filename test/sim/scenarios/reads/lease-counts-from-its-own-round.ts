// If read rounds overlap, a lease counts from the start of the round that was answered, not from a later one.
import { leaseMsDefault as leaseMs, usableLeasePart } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SingleCore } from '../../../helpers/raft/single-core.ts'

export function scenario(): void {
  const node = new SingleCore({ config: { leaseMs } })
  node.lead()
  node.propose()
  node.reply(2, 1)
  const { round } = node.send(2)!
  const endsAt = node.now + usableLeasePart * leaseMs
  node.now += 150
  node.step({ kind: 'read', ticket: 1 })
  node.reply(2, 1, { round, leaseMs })
  check(node.core.leaseIndex(endsAt - 1) !== null, 'IX1', () => 'the first round has given no lease')
  check(node.core.leaseIndex(endsAt) === null, 'IK1', () => 'the lease lasts longer than its round allows')
}
