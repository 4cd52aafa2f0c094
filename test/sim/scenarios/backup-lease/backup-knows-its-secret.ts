// Production is at zero. Staging starts with its location and another secret, and production returns with a new secret.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const { fleet } = site
    const production = await site.start()
    await site.call(production, db => db.put('order', ''))
    await site.stop(production)
    const staging = await fleet.create({ ...firstRelease, secret: 'the secret of staging' })
    await fleet.pass(30_000)
    const isRefused = staging.readiness.reasons.some(reason => reason.includes('has another peer secret'))
    check(isRefused, 'IB4', () => 'an instance with another secret has taken the backup')
    await site.stop(staging)
    const changed = { ...firstRelease, secret: 'the next secret' }
    await site.stop(await site.start({ ...changed, oldSecret: firstRelease.secret }))
    await site.expect(await site.start(changed), 'order')
  })
}
