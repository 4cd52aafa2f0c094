// The only instance is missing from DNS, and reaches neither the bucket nor the next instance. It renews its lease at
// the very moment at which that instance claims the next generation, and acknowledges a write.
import { ownerName } from '../../../../lib/backup/objects/object-names.ts'
import { zones } from '../../../helpers/sim/platform/fleet.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet, bucket } = site
    const owner = await site.start()
    bucket.cutHosts.add(owner.node.host)
    fleet.unlist(owner, 60_000)
    bucket.onRequest = ({ method, key }) =>
      method === 'PUT' && key === ownerName(2) && bucket.cutHosts.delete(owner.node.host) ? 1_900 : 0
    await fleet.pass(10_000)
    const heal = fleet.cut(zones)
    await fleet.create(firstRelease, zones)
    await site.until('the claim is on its way', () => bucket.cutHosts.size === 0)
    await site.call(owner, db => db.put('late', ''))
    heal()
    await site.until('the owner has given way', () => bucket.objects.has(ownerName(3)), 150_000)
    await site.until('all instances are ready', () => fleet.instances.every(({ readiness }) => readiness.ready))
    await site.expect(fleet.instances[0]!, 'late')
  })
}
