// A cluster with a list of three nodes loses two machines, and gets only one back. Then two listed machines are merely
// cut off, from the third one and from the bucket, and keep serving.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { zones } from '../../../helpers/sim/platform/fleet.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite, checkStorm } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  for (const who of ['followers', 'all'] as const) {
    const events = [
      { kind: 'settle', afterMs: 0 },
      { kind: 'kill', who, afterMs: 3_000 }
    ] as const
    await checkStorm(events, { isListed: true, leavesAddressDead: true })
  }
  await checkSite(
    async site => {
      const { fleet, bucket } = site
      for (const zone of [0, 0, zones]) await fleet.create(firstRelease, zone)
      await site.until(
        'three instances vote',
        () => fleet.cluster.leader?.node!.raft.status.membership.voters.length === 3
      )
      await fleet.pass(5_000)
      fleet.cut(zones)
      for (const { node, zone } of fleet.instances) if (zone === 0) bucket.cutHosts.add(node.host)
      await fleet.pass(120_000)
      check(fleet.exits === 0, 'IB1', () => 'an instance has given up a majority that was only cut off')
    },
    { isListed: true }
  )
}
