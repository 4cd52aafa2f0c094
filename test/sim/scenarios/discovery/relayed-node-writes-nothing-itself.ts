// An instance with a wrong key restores the backup through a reader, and serves. Then it loses that reader. Whatever it
// stored with its own key would keep every later instance from restoring the backup.
import { zones } from '../../../helpers/sim/platform/fleet.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const { fleet } = site
      const first = await site.start()
      await site.call(first, db => db.put('kept', ''))
      await site.stop(first)
      const reader = await fleet.create(firstRelease, zones, true)
      const wrong = await fleet.create({ ...firstRelease, defect: 'key' })
      await site.until('the reader is ready', () => reader.wasReady)
      await fleet.pass(5_000)
      fleet.vanish(reader)
      await fleet.pass(10_000)
      fleet.vanish(wrong)
      await site.expect(await site.start(), 'kept')
    },
    { isEncrypted: true }
  )
}
