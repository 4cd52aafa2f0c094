// After a full backup, the owner checks the backup before it uploads more, which needs a listing. If its listings are
// refused by then, it is never ready again, but it still renews its lease.
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(
    async site => {
      const { fleet, bucket } = site
      const old = await site.start()
      await site.call(old, db => db.put('kept', ''))
      await fleet.pass(70_000)
      bucket.refusedParts.set(old.node.host, 'listings')
      // So much log makes a full backup due. The writes after it fail.
      await site.call(old, async db => {
        for (let count = 0; count < 40 && old.readiness.ready; count++)
          await db.put('large', 'x'.repeat(1_000_000)).catch(() => {})
      })
      await site.until('the owner is not ready', () => !old.readiness.ready)
      await fleet.pass(30_000)
      const next = await fleet.create(firstRelease)
      const visit = (): void => void next.application?.visit().catch(() => {})
      await site.until('the new instance is ready', () => (visit(), next.wasReady))
      await site.expect(next, 'kept')
    },
    { isIsolated: true, isEmbedded: true, waitsForCopy: true }
  )
}
