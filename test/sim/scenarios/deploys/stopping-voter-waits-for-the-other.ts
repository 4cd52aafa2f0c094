// One of two ephemeral voters gets SIGTERM while the other one restarts with its disk. The cluster goes on.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet } = site
    const [stopping, restarting, third] = [await site.start(), await site.start(), await site.start()]
    await site.until('there are three voters', () => stopping.node.node!.raft.status.membership.voters.length === 3)
    await site.stop(third)
    const { clusterId } = restarting.node.durable.metadata!
    fleet.crash(restarting, 4_000)
    await fleet.pass(2_000)
    await site.stop(stopping)
    const goesOn = restarting.readiness.ready && restarting.node.durable.metadata!.clusterId === clusterId
    check(goesOn, 'IL1', () => `${stopping.node.id} has taken its vote along`)
  })
}
