// The credentials of the only voter expire, and it acknowledges a write before it notices. The platform stops it while
// DNS does not yet list the instance with good credentials, through which alone it can upload that write.
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet } = site
    const old = await site.start()
    await fleet.pass(10_000)
    old.expireCredentials()
    await site.call(old, db => db.put('acknowledged', ''))
    await fleet.pass(15_000)
    const fresh = await fleet.create(firstRelease)
    fleet.unlist(fresh, 50_000)
    await site.stop(old)
    await site.until('the new instance is ready', () => fresh.readiness.ready)
    await site.expect(fresh, 'acknowledged')
  })
}
