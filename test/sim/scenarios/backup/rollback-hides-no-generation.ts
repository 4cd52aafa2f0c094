// At zero, the release of the first layout runs for a moment. It takes the newest record for the id of a cluster, and
// claims the next generation with that as its origin.
import { firstLayoutOf, ownerName } from '../../../../lib/backup/objects/object-names.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { objects } = site.bucket
    const instance = await site.start()
    await site.call(instance, db => db.put('order', ''))
    await site.stop(instance)
    const cluster = 'a'.repeat(32)
    const origin = { cluster: Buffer.from(objects.get(ownerName(1))!).toString(), index: 0 }
    objects.set(ownerName(2), Buffer.from(cluster))
    objects.set(firstLayoutOf(cluster).originName, Buffer.from(JSON.stringify(origin)))
    await site.expect(await site.start(), 'order')
  })
}
