// The queue in which passwords wait for their hashes.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Secrets } from '../../../lib/server/auth/secrets.ts'

t.test('the queue has all its room again, however earlier logins have ended', async t => {
  const secrets = new Secrets(async password => {
    if (password === 'fails') throw new Error('out of memory')
    return Buffer.alloc(32, password)
  })
  const hash = await secrets.hashPassword('right')
  const countAdmitted = async (call: () => Promise<unknown>): Promise<number> => {
    const outcomes = Array.from({ length: 260 }, () => call().catch(({ code }: StrettoError) => code))
    return (await Promise.all(outcomes)).filter(outcome => outcome !== 'OVERLOADED').length
  }
  for (const [round, password] of ['right', 'wrong', 'fails', 'right'].entries()) {
    t.equal(await countAdmitted(() => secrets.verify('user', password, hash)), 256)
    t.equal(await countAdmitted(() => secrets.verify(`nobody ${round}`, password, null)), 256)
    t.equal(await countAdmitted(() => secrets.hashPassword(password)), 256)
  }
})
