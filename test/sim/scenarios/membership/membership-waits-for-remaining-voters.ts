// A change is proposed only when a majority of the new voters has answered, since one of them may have just failed.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { CoreCluster, membershipOf } from '../../../helpers/raft/raft-cluster.ts'

/** One of three nodes fails. The removal of another one is requested before the leader can notice that. */
export function scenario(): void {
  const cluster = new CoreCluster({ count: 3 })
  const [one, three] = [cluster.member(1), cluster.member(3)]
  cluster.campaign(one)
  cluster.run(500)
  cluster.crash(three)
  cluster.change(one, membershipOf([1, 3]))
  check(one.changes.length === 0, 'IX1', () => 'the leader has noticed the failure')
  cluster.run(2_000)
  cluster.put(one)
  cluster.run(500)
  const { commit, last, role } = one.core.status
  check(role === 'leader' && commit === last.index, 'IL1', () => `${commit} of ${last.index} is committed by a ${role}`)
  check(one.changes[0]?.kind === 'refused', 'IX1', () => 'the change is not refused')
}
