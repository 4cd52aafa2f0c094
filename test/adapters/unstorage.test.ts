// The driver for unstorage, created from a client or from a configuration.
import { isDeepStrictEqual } from 'node:util'
import { t } from 'tap'
import { createStorage, type Driver, prefixStorage } from 'unstorage'
import { strettoDriver } from '../../lib/adapters/unstorage/unstorage.ts'
import { type Batch, type Client, StrettoError } from '../../lib/client/client.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('items of all types, keys with a base, and changes by other processes', async t => {
  const [one, other] = await startClients(t, 2)
  const driver: Driver = strettoDriver({ db: one! })
  const storage = createStorage({ driver })
  const seen: string[] = []
  const changes = createStorage({ driver: strettoDriver({ db: other! }) })
  const both = new Promise<void>(resolve => {
    void changes
      .watch((event, key) => {
        seen.push(`${event} ${key}`)
        if (seen.length === 2) resolve()
      })
      .then(async () => {
        await storage.setItem('config:theme', { name: 'dark' })
        await storage.removeItem('config:theme')
      })
  })
  await both
  t.same(seen, ['update config:theme', 'remove config:theme'])
  await changes.unwatch()

  for (const value of [{ a: [1, null] }, 'text', '', 5, true]) {
    await storage.setItem('config:value', value)
    t.same(await storage.getItem('config:value'), value)
  }
  const bytes = Buffer.from([0, 128, 255])
  await storage.setItemRaw('raw', bytes)
  t.same(await storage.getItemRaw('raw'), bytes)
  t.equal(await storage.getItem('absent'), null)
  t.equal(await storage.hasItem('raw'), true)
  t.same(await storage.getKeys('config'), ['config:value'])
  t.same(await prefixStorage(storage, 'config').getKeys(), ['value'])
  await createStorage({ driver: strettoDriver({ db: one!, prefix: 'unstorage/config:' }) }).clear()
  t.same(await storage.getKeys(), ['raw'])
  t.equal(seen.length, 2, 'nothing comes after unwatch')
  await storage.setItem('soon', 'gone', { ttl: 100 })
  t.match(await one!.leases.list().next(), { value: { ttl: 100_000 } })
})

t.test('a ttl of 0 lets an item stay, also where the driver has another one, as with the other drivers', async t => {
  const [db] = await startClients(t, 1)
  const storage = createStorage({ driver: strettoDriver({ db: db!, ttl: 60 }) })
  await storage.setItem('stays', 'x', { ttl: 0 })
  t.match(await db!.get('unstorage/stays'), { leaseId: 0 })
  await storage.setItem('goes', 'x')
  t.not((await db!.get('unstorage/goes'))?.leaseId, 0)
  await createStorage({ driver: strettoDriver({ db: db!, ttl: 0 }) }).setItem('other', 'x')
  t.match(await db!.get('unstorage/other'), { leaseId: 0 })
})

/** A client whose watches deliver these batches, and then fail. */
function clientWith(batches: readonly Partial<Batch<string>>[], failure: StrettoError): Client {
  async function* deliver(): AsyncGenerator<Partial<Batch<string>>> {
    yield* batches
    throw failure
  }
  const watch = (): object => Object.assign(deliver(), { ready: () => Promise.resolve() })
  return { sub: () => ({ watch }) } as unknown as Client
}

t.test('a watch that fails later prints its error, and does not end the application', async t => {
  const revoked = new StrettoError('UNAUTHENTICATED', 'the token has been revoked')
  const printed = new Promise(resolve => t.capture(console, 'error', resolve))
  await strettoDriver({ db: clientWith([], revoked) }).watch(() => {})
  t.equal(await printed, revoked)
})

t.test('a listener that throws hears of later changes', async t => {
  const [db] = await startClients(t, 1)
  const storage = createStorage({ driver: strettoDriver({ db: db! }) })
  const fault = new Error('a fault of the application')
  const printed: unknown[] = []
  t.capture(console, 'error', (...parts: unknown[]) => printed.push(parts.at(-1)))
  const second = new Promise(resolve => {
    void storage
      .watch((_, key) => {
        if (key === 'first') throw fault
        resolve(key)
      })
      .then(async () => {
        await storage.setItem('first', 1)
        await storage.setItem('second', 2)
      })
  })
  t.equal(await second, 'second')
  t.same(printed, [fault])
  await storage.unwatch()
})

t.test('a watch that has lost history reports removed items', async t => {
  const put = (key: string) => ({ type: 'put', entry: { key } }) as Batch<string>['changes'][number]
  const deletion = (key: string) => ({ type: 'delete', entry: { key } }) as Batch<string>['changes'][number]
  const batches: readonly Partial<Batch<string>>[] = [
    { changes: [put('kept'), put('lost'), put('gone')] },
    { changes: [deletion('gone')] },
    { changes: [], reset: true },
    { changes: [put('kept')] },
    // The history is lost again before all current entries have arrived.
    { changes: [], reset: true },
    { changes: [put('kept'), put('new')] },
    { changes: [], synced: true },
    { changes: [], reset: true },
    { changes: [], synced: true }
  ]
  const seen: string[] = []
  const ended = new Promise(resolve => t.capture(console, 'error', resolve))
  const db = clientWith(batches, new StrettoError('UNAVAILABLE', 'the end of the test'))
  await strettoDriver({ db }).watch((event, key) => seen.push(`${event} ${key}`))
  await ended
  t.same(seen.slice(0, 4), ['update kept', 'update lost', 'update gone', 'remove gone'])
  t.same(seen.slice(4, 8), ['update kept', 'update kept', 'update new', 'remove lost'])
  t.same(seen.slice(8), ['remove kept', 'remove new'])
})

t.test('a configuration with endpoints creates its own client', async t => {
  const [db] = await startClients(t, 1)
  const { members } = { members: await db!.cluster.members() }
  const storage = createStorage({ driver: strettoDriver({ endpoints: members.map(({ address }) => address) }) })
  await storage.setItem('key', 'value')
  t.match(await db!.get('unstorage/key'), { value: 'value' })
  await storage.dispose()
  await t.rejects(storage.getItem('key'), { code: 'STOPPED' })
  t.throws(() => strettoDriver({}), { code: 'BAD_REQUEST', message: /`endpoints`/ })
})

t.test('a configuration with endpoints can log in', async t => {
  const [db] = await startClients(t, 1)
  const endpoints = (await db!.cluster.members()).map(({ address }) => address)
  await db!.auth.addUser('root', 'a long password')
  await db!.auth.grantRole('root', 'root')
  await db!.auth.enable()
  const login = { user: 'root', password: 'a long password' }
  const storage = createStorage({ driver: strettoDriver({ endpoints, ...login }) })
  await storage.setItem('key', 'value')
  t.equal(await storage.getItem('key'), 'value')
  await storage.dispose()
  const stranger = createStorage({ driver: strettoDriver({ endpoints }) })
  await t.rejects(stranger.getItem('key'), { code: 'UNAUTHENTICATED' })
  await stranger.dispose()
  t.throws(() => strettoDriver({ endpoints, ...login, token: 'x' }), { code: 'BAD_REQUEST' })
  t.throws(() => strettoDriver({ endpoints, timeout: 'soon' }), { code: 'BAD_REQUEST', message: /^timeout/ })
  t.throws(() => strettoDriver({ endpoints, tls: { ca: 'no certificate' } }), { message: /PEM|certificate/i })
})

t.test('a storage that is disposed of reports no more changes, and leaves its client open', async t => {
  const [db, other] = await startClients(t, 2)
  const storage = createStorage({ driver: strettoDriver({ db: db! }) })
  const seen: string[] = []
  const first = new Promise<void>(resolve => {
    void storage
      .watch((_, key) => {
        seen.push(key)
        resolve()
      })
      .then(() => other!.put('unstorage/before', '1'))
  })
  await first
  await storage.dispose()
  const changes = db!.watch({ key: 'unstorage/after' })
  await changes.ready()
  await other!.put('unstorage/after', '1')
  await changes.next()
  await new Promise(resolve => setImmediate(resolve))
  t.same(seen, ['before'])
})

t.test('raw items may be as large as values, and keep their kind', async t => {
  const [db] = await startClients(t, 1)
  const storage = createStorage({ driver: strettoDriver({ db: db! }) })
  const seen: string[] = []
  await storage.watch((event, key) => seen.push(`${event} ${key}`))
  // Bytes that are also valid text, on both sides of the largest size that fits as base64.
  const values = [
    Buffer.alloc(786_426, 'a'),
    Buffer.alloc(786_427, 'a'),
    'a'.repeat(786_427),
    Buffer.alloc(1_048_576, 255)
  ]
  for (const value of values) {
    await storage.setItemRaw('image', value)
    t.ok(isDeepStrictEqual(await storage.getItemRaw('image'), value), `${typeof value} of ${value.length} bytes`)
  }
  t.same(await storage.getKeys(), ['image'])
  await t.rejects(storage.setItemRaw('image', Buffer.alloc(1_048_577)), { code: 'TOO_LARGE' })
  await t.rejects(storage.setItemRaw('image', [1.5, 'a']), { code: 'BAD_REQUEST', message: /a string or bytes/ })
  await storage.removeItem('image')
  t.equal(await db!.count(), 0)
  await until('the removal', () => seen.includes('remove image'))
  t.same(seen, [...values.map(() => 'update image'), 'remove image'])
})
