// An instance gets SIGTERM at each step from its claim of the backup to its first election. The next instance has seen
// its signs of life, and must not wait for a takeover.
import { ownerName } from '../../../../lib/backup/objects/object-names.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  for (const ms of [0, 30, 100, 3_000, 5_150, 5_250]) {
    await checkSite(
      async site => {
        const { fleet, bucket } = site
        const first = await site.start()
        await site.call(first, db => db.put('kept', ''))
        await site.stop(first)
        bucket.transferMsOf = ({ method, key }) => (method === 'GET' && key.includes('/state/') ? 5_000 : 0)
        const restorer = await fleet.create(firstRelease)
        let isClaiming = false
        bucket.onRequest = ({ method, key }) => {
          if (isClaiming || method !== 'PUT' || key !== ownerName(2)) return 0
          isClaiming = true
          fleet.cluster.world.after(ms, null, () => void restorer.stop())
          return 0
        }
        await site.until('the restorer has ended', () => isClaiming && !restorer.isRunning)
        const next = await fleet.create(firstRelease)
        await site.until('the next instance is ready', () => next.wasReady, 10_000)
        await site.expect(next, 'kept')
      },
      { isIsolated: true }
    )
  }
}
