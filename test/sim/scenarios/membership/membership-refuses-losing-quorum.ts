// Voters are removed only if the remaining ones have a healthy majority.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { CoreCluster, membershipOf } from '../../../helpers/raft/raft-cluster.ts'

/** One of three nodes is down. Removing one of the others is refused, and removing the failed one succeeds. */
export function scenario(): void {
  const cluster = new CoreCluster({ count: 3 })
  const [one, three] = [cluster.member(1), cluster.member(3)]
  cluster.campaign(one)
  cluster.run(500)
  cluster.crash(three)
  cluster.run(2_000)
  const unsafe = cluster.change(one, membershipOf([1, 3]))
  cluster.run(500)
  cluster.put(one)
  cluster.run(500)
  const { commit, last, role } = one.core.status
  check(role === 'leader' && commit === last.index, 'IL1', () => `${commit} of ${last.index} is committed by a ${role}`)
  const outcome = one.changes.find(({ ticket }) => ticket === unsafe)
  check(outcome?.kind === 'refused' && !outcome.wait, 'IX1', () => 'the change is not refused')
  const safe = cluster.change(one, membershipOf([1, 2]))
  cluster.run(1_000)
  const settled = one.changes.some(({ ticket, kind }) => ticket === safe && kind === 'settled')
  check(settled, 'IL1', () => 'a failed voter cannot be removed')
}
