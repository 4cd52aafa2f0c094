// Each instance restores the backup, writes, and stops before its own full backup is complete. So each restore has one
// more generation to read, until an instance waits for its full backup.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { world } = site.fleet.cluster
    let records = new Set<string>()
    let startedAt = 0
    site.bucket.onRequest = ({ method, key }) => {
      if (key.startsWith('owner/')) records.add(key)
      return method === 'PUT' && key.includes('/state/') && world.now < startedAt + 10_000 ? 86_400_000 : 0
    }
    for (let start = 0; start < 24; start++) {
      records = new Set()
      startedAt = world.now
      const instance = await site.start()
      check(records.size <= 20, 'IL11', () => `start ${start} reads ${records.size} generations`)
      await site.call(instance, db => db.put(String(start), ''))
      await site.stop(instance)
    }
    const last = await site.start()
    for (let start = 0; start < 24; start++) await site.expect(last, String(start))
  })
}
