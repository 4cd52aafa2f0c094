// The first instance is killed before its first full backup. Later, three instances in a row restore the backup, write,
// and stop long before their own full backup is complete.
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet, bucket } = site
    let stateMs = 86_400_000
    bucket.onRequest = ({ method, key }) => (method === 'PUT' && key.includes('/state/') ? stateMs : 0)
    const first = await fleet.create(firstRelease)
    await site.until('the first instance leads', () => (first.node.node?.applied ?? 0) > 0)
    fleet.vanish(first)
    stateMs = 0
    await site.stop(await site.start())
    stateMs = 86_400_000
    const keys = ['a', 'b', 'c']
    for (const key of keys) {
      const instance = await site.start()
      await site.call(instance, db => db.put(key, ''))
      await site.stop(instance)
    }
    const last = await site.start()
    for (const key of keys) await site.expect(last, key)
  })
}
