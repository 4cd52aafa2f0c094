// Four instances run. The bucket is away for all of them, which moves no vote. Then the credentials of the leader
// expire, and its vote goes to the learner. Among three instances, only the leadership can move.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import type { Instance } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet } = site
    const { cluster } = fleet
    for (let count = 0; count < 4; count++) await site.start()
    const voters = (): readonly string[] => cluster.leader?.node!.raft.status.membership.voters ?? []
    const leader = (): Instance => fleet.instances.find(({ node }) => node === cluster.leader)!
    await site.until('three instances vote', () => voters().length === 3)
    await fleet.pass(5_000)
    const [before, first] = [voters(), leader()]
    fleet.suspendBucket(30_000)
    await fleet.pass(45_000)
    check(
      voters() === before && leader() === first,
      'IV3',
      () => 'an outage of the bucket has moved a vote or the leadership'
    )
    first.expireCredentials()
    await fleet.pass(20_000)
    check(
      !voters().includes(first.node.key),
      'IV3',
      () => 'an instance without the bucket keeps its vote beside a learner'
    )
    await site.stop(first)
    const second = leader()
    second.expireCredentials()
    await fleet.pass(20_000)
    check(
      leader() !== second && voters().length === 3,
      'IV3',
      () => 'an instance without the bucket leads beside able voters'
    )
  })
}
