// With `--wait-for-backup`, the only instance loses the bucket for a moment, and is killed as soon as it has answered a
// write.
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const { fleet } = site
      const instance = await site.start()
      fleet.suspendBucket(1_000)
      await site.call(instance, db => db.put('last', '').then(() => fleet.vanish(instance)))
      await site.expect(await site.start(), 'last')
    },
    { waitsForCopy: true }
  )
}
