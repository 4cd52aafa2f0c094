// The lock store for @verrou/core, with the test suite of that package.
import { deepEqual, equal, rejects } from 'node:assert/strict'
import { Verrou } from '@verrou/core'
import { registerStoreTestSuite } from '@verrou/core/test_suite'
import { t } from 'tap'
import { LockStore, lockStore } from '../../lib/adapters/verrou.ts'
import { startClients } from '../helpers/client/single-node-store.ts'

type Body = (context: { readonly assert: typeof assert }) => Promise<void>

/** The assertions that the suite takes from its own runner. */
const assert = {
  equal,
  deepEqual,
  rejects: (call: () => Promise<unknown>, message: string) => rejects(call, { message }),
  isTrue: (value: unknown) => equal(value, true),
  isFalse: (value: unknown) => equal(value, false),
  isString: (value: unknown) => equal(typeof value, 'string')
}

/** They hold locks for less than a second, the shortest lease, or expect an end within a part of a second. */
const hasty = new Set([
  'custom ttl should be used',
  'able to acquire a lock that is expired',
  'exists returns false if lock is expired',
  'extend extends the lock ttl'
])

t.jobs = 32

const [one, other] = await startClients(t, 2)
let stores = 0

registerStoreTestSuite({
  createStore: () => new LockStore(one!, { prefix: `suite ${++stores}/` }),
  test(title: string, body: Body) {
    let expected: string | null = null
    if (!hasty.has(title)) {
      void t.test(title, async t => {
        // What is expected is known once this call has returned.
        const [outcome] = await Promise.allSettled([body({ assert })])
        t.match(outcome, expected === null ? { status: 'fulfilled' } : { reason: { message: expected } })
      })
    }
    return {
      throws(message: string) {
        expected = message
      }
    }
  }
})

t.test('a lock is held by one process, and only that process can release it', async t => {
  const drivers = { here: { driver: lockStore(one!) }, there: { driver: lockStore(other!) } }
  const verrou = new Verrou({ default: 'here', stores: drivers })
  const lock = verrou.createLock('report', '10s')
  const same = verrou.use('there').createLock('report', '10s')
  t.equal(await lock.acquireImmediately(), true)
  t.equal(await same.acquireImmediately(), false)
  await t.rejects(same.release(), { code: 'E_LOCK_NOT_OWNED' })
  await t.rejects(same.extend(), { code: 'E_LOCK_NOT_OWNED' })
  const ttl = async (): Promise<number | undefined> => {
    const entry = await one!.get('verrou/report')
    return (await one!.leases.ttl(entry!.leaseId))?.ttl
  }
  t.equal(await ttl(), 10_000)
  await lock.extend('20s')
  t.equal(await ttl(), 20_000)
  await lock.release()
  t.equal(await same.acquireImmediately(), true)
})
