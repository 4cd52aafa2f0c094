// A learner is promoted only when it has caught up. Otherwise nothing could be committed until then.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { CoreCluster, membershipOf } from '../../../helpers/raft/raft-cluster.ts'

/** The only learner acknowledges the first entry. Then it accepts all appends, but its disk stores none of them. */
export function scenario(): void {
  const cluster = new CoreCluster({ count: 2, learners: [2], config: { promotionLackMax: 10 } })
  const [one, two] = [cluster.member(1), cluster.member(2)]
  cluster.campaign(one)
  cluster.run(500)
  two.slow = true
  for (let at = 0; at < 20; at++) cluster.put(one)
  cluster.run(500)
  const lacks = one.core.status.memberHealth(cluster.now).lacks(two.key)
  check(lacks === 20, 'IX1', () => `the learner lags by ${lacks} records`)
  const early = cluster.change(one, membershipOf([1, 2]))
  cluster.run(200)
  cluster.put(one)
  cluster.run(200)
  const { commit, last } = one.core.status
  check(commit === last.index, 'IL1', () => `${commit} of ${last.index} is committed, and all voters are there`)
  const outcome = one.changes.find(({ ticket }) => ticket === early)
  check(outcome?.kind === 'refused' && !outcome.wait, 'IX1', () => 'the change is not refused')
  two.slow = false
  cluster.run(1_000)
  const late = cluster.change(one, membershipOf([1, 2]))
  cluster.run(1_000)
  check(
    one.changes.some(({ ticket, kind }) => ticket === late && kind === 'settled') && two.core.status.role !== 'learner',
    'IL1',
    () => 'a learner that has caught up is not promoted'
  )
}
