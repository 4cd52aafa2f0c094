// A new instance cannot use the bucket, as with a wrong key. Then the only voter restarts and finds the location empty,
// as if its disk were not mounted. At last the bucket takes heads, but no log.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet, bucket } = site
    const voter = await site.start()
    const faulty = await fleet.create(firstRelease)
    bucket.cutHosts.add(faulty.node.host)
    await fleet.pass(20_000)
    check(!faulty.wasReady, 'ID9', () => 'an instance is ready that has never reached the bucket')
    await site.stop(faulty)

    const objects = new Map(bucket.objects)
    fleet.crash(voter, 1_000)
    await fleet.pass(500)
    bucket.objects.clear()
    await fleet.pass(20_000)
    check(
      !voter.readiness.ready && bucket.objects.size === 0,
      'ID9',
      () => 'the cluster continues in an empty location'
    )
    for (const [name, bytes] of objects) bucket.objects.set(name, bytes)
    await site.until('the voter is ready again', () => voter.readiness.ready)

    bucket.onRequest = ({ key }) => (key.includes('/log/') ? 86_400_000 : 0)
    await site.call(voter, db => db.put('not uploaded', ''))
    await fleet.pass(11_000)
    check(!voter.readiness.ready, 'ID9', () => 'a sole voter is ready, and has uploaded nothing for more than 10 s')
  })
}
