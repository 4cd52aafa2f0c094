// A configuration is in force as soon as it is in a log, so a voter may not know the candidate yet. It votes by log and
// term alone.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { CoreCluster, keyOf, membershipOf } from '../../../helpers/raft/raft-cluster.ts'

/**
 * {1, 2, 3} changes to {3, 4, 5} while 3 is partitioned. Then 1, 2 and 5 fail, and 4 restarts. 3 and 4 are a majority,
 * 4 has all entries, and 3 does not know of 4.
 */
export function scenario(): void {
  const cluster = new CoreCluster({ count: 5, voters: 3 })
  const [one, two, three, four, five] = [1, 2, 3, 4, 5].map(number => cluster.member(number))
  const without3 = ({ from, to }: { readonly from: string; readonly to: string }): boolean =>
    from !== three!.key && to !== three!.key
  cluster.campaign(one!)
  cluster.settle(without3)
  check(one!.core.status.role === 'leader', 'IX1', () => 'the first does not lead')
  // Without contact to a voter, a leader waits an election timeout before it begins a change.
  cluster.run(1_500, without3)
  for (const target of [membershipOf([1, 2, 3], null, [4, 5]), membershipOf([3, 4, 5])]) {
    const ticket = cluster.change(one!, target)
    cluster.run(500, without3)
    const settled = one!.changes.some(outcome => outcome.ticket === ticket && outcome.kind === 'settled')
    check(settled, 'IX1', () => 'the change is not committed')
  }
  for (const member of [one!, two!, four!, five!]) cluster.crash(member)
  cluster.restart(four!)
  const known = three!.core.status.membership.members.some(({ key }) => key === keyOf(4))
  check(!known && three!.last < four!.last, 'IX1', () => 'node 3 knows of it')
  cluster.run(10_000)
  check(four!.core.status.role === 'leader', 'IL1', () => 'there is a majority without a leader')
  const { commit, last } = three!.core.status
  check(commit === last.index && last.index === four!.core.status.last.index, 'IL3', () => 'it does not commit')
}
