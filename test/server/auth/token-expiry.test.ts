// The warnings before a token in use expires, over its whole life.
import { t } from 'tap'
import { TokenExpiry } from '../../../lib/server/auth/token-expiry.ts'

const minuteMs = 60_000
const dayMs = 86_400_000

t.test('a token in use is named once a day in its last week, and forgotten once it is unused', async t => {
  let now = 0
  const warnedOn: number[] = []
  const parts = { env: { now: () => now }, clusterTime: () => now, exists: () => true }
  const expiry = new TokenExpiry({ ...parts, warn: () => warnedOn.push(now / dayMs) })
  const token = {
    name: 'shop',
    id: 1,
    user: 'ada',
    hash: new Uint8Array(),
    expiresAt: 30 * dayMs,
    endsWithPassword: false
  }
  for (; now < token.expiresAt; now += minuteMs) {
    expiry.used(token)
    expiry.used({ ...token, id: 2, expiresAt: 29 * dayMs, endsWithPassword: true })
  }
  t.strictSame(warnedOn, [23, 24, 25, 26, 27, 28, 29])
  t.equal(expiry.remainingMs, 0)
  now += 10 * minuteMs
  t.equal(expiry.remainingMs, null)
})
