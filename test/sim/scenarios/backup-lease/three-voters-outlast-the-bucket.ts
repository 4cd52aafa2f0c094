// The bucket is away, and one of three ephemeral voters stops without a learner to take its vote: first a follower,
// then the leader. The other two serve on, and take the vote away when the bucket is back.
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite, type Site } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  for (const leads of [false, true]) await checkSite(site => play(site, leads))
}

async function play(site: Site, leads: boolean): Promise<void> {
  const { fleet, bucket } = site
  const hasVoters = (count: number): boolean => {
    const membership = fleet.cluster.leader?.node?.raft.status.membership
    return membership?.outgoing === null && membership.voters.length === count
  }
  for (let count = 0; count < 3; count++) await fleet.create(firstRelease)
  await site.until('three instances vote', () => hasVoters(3) && fleet.instances.every(({ wasReady }) => wasReady))
  await fleet.pass(5_000)
  bucket.isAway = true
  await fleet.pass(11_000)
  fleet.expectsTimelyStops = false
  fleet.terminate([fleet.instances.find(({ node }) => (node === fleet.cluster.leader) === leads)!])
  await fleet.pass(1_000)
  await site.until('the others are ready', () => fleet.instances.every(({ readiness }) => readiness.ready), 2_000)
  await site.call(fleet.instances[0]!, db => db.put('during the stop', ''))
  await fleet.awaitTerminated()
  await site.call(fleet.instances[0]!, db => db.put('after the stop', ''))
  bucket.isAway = false
  await site.until('two instances vote', () => hasVoters(2))
  await site.stop(...fleet.instances)
  await site.expect(await site.start(), 'after the stop')
}
