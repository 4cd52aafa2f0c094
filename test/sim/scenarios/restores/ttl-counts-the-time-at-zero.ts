// The cluster is at zero for longer than the ttl of one key, and for less than that of another.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  return checkSite(async site => {
    const before = await site.start()
    await site.call(before, db =>
      Promise.all([db.put('token', '', { ttl: '30s' }), db.put('session', '', { ttl: '60s' })])
    )
    await site.stop(before)
    await site.fleet.pass(30_000)
    const after = await site.start()
    check((await site.call(after, db => db.get('token'))) === null, 'ID10', () => 'a key has outlived its ttl at zero')
    await site.expect(after, 'session')
  })
}
