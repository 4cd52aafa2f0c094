// Each adapter takes any prefix, and refuses an option or a ttl that it would otherwise ignore.
import { t } from 'tap'
import { createStorage } from 'unstorage'
import { RateLimitStore } from '../../lib/adapters/express-rate-limit/express-rate-limit.ts'
import { SessionStore } from '../../lib/adapters/express-session.ts'
import { KeyvStore } from '../../lib/adapters/keyv/keyv.ts'
import { createCacheHandler } from '../../lib/adapters/next/next.ts'
import { RevalidatedTags } from '../../lib/adapters/next/revalidated-tags.ts'
import { runCoordinator, schedule } from '../../lib/adapters/node-cron.ts'
import { createAdapter } from '../../lib/adapters/socket.io/socket.io.ts'
import { strettoDriver } from '../../lib/adapters/unstorage/unstorage.ts'
import { LockStore, lockStore } from '../../lib/adapters/verrou.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

const db = (await startClients(t, 1))[0]!

t.test('an unknown option is refused when the adapter is created', async t => {
  const adapters: Record<string, (options: object) => unknown> = {
    'express-rate-limit': options => new RateLimitStore(db, options),
    'express-session': options => new SessionStore(db, options),
    keyv: options => new KeyvStore(db, options),
    next: options => createCacheHandler(() => db, options),
    'node-cron, coordinator': options => runCoordinator(db, options),
    'node-cron, schedule': async options => (await schedule(db, 'job', '0 3 * * *', () => {}, options)).destroy(),
    'socket.io': options => createAdapter(db, options),
    unstorage: options => strettoDriver({ db, ...options }),
    verrou: options => lockStore(db, options)
  }
  const refusal = { code: 'BAD_REQUEST', message: /unknown option 'base'; valid options: .*prefix/ }
  for (const [name, create] of Object.entries(adapters))
    await t.rejects(async () => await create({ base: 'cache' }), refusal, name)
  t.throws(() => strettoDriver({ db, endpoints: ['127.0.0.1:1'] }), /`endpoints` has no effect beside `db`/)
  const ofNitro = { driver: 'stretto/unstorage', db }
  t.doesNotThrow(() => strettoDriver(ofNitro))
})

t.test('a prefix needs no separator', async t => {
  await new RateLimitStore(db, { prefix: 'p1' }).increment('k')
  await new Promise(resolve => new SessionStore(db, { prefix: 'p2' }).set('k', { cookie: {} } as never, resolve))
  await new KeyvStore(db, { prefix: 'p3' }).set('k', 'v')
  await runCoordinator(db, { prefix: 'p4' }).shouldRun('k', 60_000)
  await strettoDriver({ db, prefix: 'p5' }).setItem('k', 'v')
  await new LockStore(db, { prefix: 'p6' }).save('k', 'owner', null)
  for (const prefix of ['p1', 'p2', 'p3', 'p4', 'p5', 'p6']) t.ok(await db.count({ prefix }), prefix)
  await new RevalidatedTags(
    () => db,
    'p7',
    () => {}
  ).share(['k'])
  await until('the tag is stored', async () => (await db.count({ prefix: 'p7' })) > 0)
})

t.test('a ttl that is no number is refused, and an empty one means no expiry', async t => {
  const storage = createStorage({ driver: strettoDriver({ db }) })
  const refusal = { code: 'BAD_REQUEST', message: /^ttl must be a number/ }
  for (const ttl of ['1h', Number.NaN] as number[]) {
    t.throws(() => strettoDriver({ db, ttl }), refusal)
    t.throws(() => new SessionStore(db, { ttl }), refusal)
    await t.rejects(storage.setItem('refused', 1, { ttl }), refusal)
    await t.rejects(new KeyvStore(db).set('refused', 'v', ttl), refusal)
    await t.rejects(new LockStore(db).save('refused', 'owner', ttl), refusal)
  }
  t.equal(await storage.hasItem('refused'), false)
  const expires = async (ttl: unknown): Promise<boolean> => {
    await storage.setItem('item', 1, { ttl })
    return (await db.get('unstorage/item'))!.leaseId !== 0
  }
  for (const ttl of ['', false, null, undefined, 0, '0']) t.equal(await expires(ttl), false)
  for (const ttl of [60, '60']) t.equal(await expires(ttl), true)
})

t.test('a time or a size with a unit is refused when the adapter is created', async t => {
  const adapters: Record<string, (options: object) => unknown> = {
    cacheMaxMemorySize: options => createCacheHandler(() => db, options),
    distributedLease: async options => (await schedule(db, 'job', '0 3 * * *', () => {}, options)).destroy(),
    heartbeatInterval: options => createAdapter(db, options),
    heartbeatTimeout: options => createAdapter(db, options)
  }
  for (const [name, create] of Object.entries(adapters)) {
    const refusal = { code: 'BAD_REQUEST', message: new RegExp(`^${name} must be a number`) }
    await t.rejects(async () => await create({ [name]: '50m' }), refusal, name)
  }
})

t.test('a session store with an empty ttl keeps its sessions for the default time', async t => {
  for (const ttl of ['', false, 0] as number[]) {
    const sessions = new SessionStore(db, { ttl })
    await new Promise(resolve => sessions.set('ada', { cookie: {} } as never, resolve))
    const { leaseId } = (await db.get('sessions/ada'))!
    t.ok((await db.leases.ttl(leaseId))!.ttl >= 86_400_000)
  }
})
