// The storage adapter with Keyv 5, or with Keyv 6 where that is installed.
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { KeyvStore } from '../../lib/adapters/keyv/keyv.ts'
import { connect } from '../../lib/client/client.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { hasKeyv6, Keyv, Keyv5, needsKeyv6 } from '../helpers/adapters/keyv-releases.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

async function entriesOf(keyv: InstanceType<typeof Keyv>): Promise<unknown[]> {
  const entries: unknown[] = []
  for await (const entry of keyv.iterator!(undefined)) entries.push(entry)
  return entries
}

t.test('values are shared, expire, and belong to a namespace', async t => {
  const [one, other] = await startClients(t, 2)
  const pages = new Keyv({ store: new KeyvStore(one!), namespace: 'pages' })
  const samePages = new Keyv({ store: new KeyvStore(other!), namespace: 'pages' })
  const users = new Keyv({ store: new KeyvStore(one!), namespace: 'users' })
  const value = { title: 'ä', bytes: Buffer.from([0, 255]) }
  t.equal(await pages.set('home', value), true)
  t.same(await samePages.get('home'), value)
  t.equal(await users.get('home'), undefined)
  t.equal(await samePages.has('home'), true)
  await pages.set('news', 'short', 100)
  const later = Date.now() + 101
  t.intercept(Date, 'now', { value: () => later })
  t.equal(await samePages.get('news'), undefined, 'shorter than the shortest lease')
  t.equal(await samePages.has('news'), false)

  await users.setMany([
    { key: 'ada', value: 1 },
    { key: 'bob', value: 2 }
  ])
  t.same(await users.get(['bob', 'eve', 'ada']), [2, undefined, 1])
  t.same(await entriesOf(users), [
    ['ada', 1],
    ['bob', 2]
  ])
  t.equal(await pages.delete('home'), true)
  t.equal(await pages.delete('home'), false)
  await pages.clear()
  t.equal(await users.get('ada'), 1, 'another namespace is not cleared')
  await users.clear()
  t.equal(await users.get('ada'), undefined)
})

t.test('a failed read is reported as an error event', async t => {
  const [db] = await startClients(t, 1)
  const keyv = new Keyv({ store: new KeyvStore(db!) })
  const errors: unknown[] = []
  keyv.on('error', error => errors.push(error))
  await db!.close()
  t.equal(await keyv.get('key'), undefined)
  t.match(errors, [{ code: 'STOPPED' }])
  if (hasKeyv6) t.strictSame(await keyv.get(['key', 'other']), [undefined, undefined])
  else await t.rejects(keyv.get(['key', 'other']), { code: 'STOPPED' })
})

t.test('without a listener, Keyv 6 rejects a failed read, and nothing is printed', needsKeyv6, async t => {
  const [db] = await startClients(t, 1)
  const keyv = new Keyv({ store: new KeyvStore(db!) })
  const printed = t.capture(console, 'error', () => {})
  await db!.close()
  for (const read of [() => keyv.get('key'), () => keyv.get(['key', 'other']), () => keyv.has('key')])
    await t.rejects(read(), { code: 'STOPPED' })
  t.strictSame(printed(), [])
})

t.test('without a namespace, Keyv 6 clears its prefix in one write', needsKeyv6, async t => {
  const [db] = await startClients(t, 1)
  const pages = new Keyv({ store: new KeyvStore(db!, { prefix: 'pages/' }), ttl: 600_000 })
  await Promise.all(Array.from({ length: 100 }, (_, at) => pages.set(`page${at}`, at)))
  const { revision } = await db!.put('users/ada', 'stays')
  await pages.clear()
  t.strictSame(await entriesOf(pages), [])
  t.match(await db!.read('users/ada'), { revision: revision + 1, entry: { value: 'stays' } })
})

t.test('entries of Keyv 5 stay after an upgrade to Keyv 6', needsKeyv6, async t => {
  const [db] = await startClients(t, 1)
  const formerPages = new Keyv5({ store: new KeyvStore(db!), namespace: 'pages' })
  await formerPages.set('home', 1)
  await formerPages.set('news', 2)
  await new Keyv5({ store: new KeyvStore(db!) }).set('home', 3)
  const pages = new Keyv({ store: new KeyvStore(db!), namespace: 'pages' })
  const others = new Keyv({ store: new KeyvStore(db!) })
  t.strictSame([...(await pages.get(['home', 'away'])), await others.get('home')], [1, undefined, 3])
  t.strictSame(await entriesOf(pages), Object.entries({ home: 1, news: 2 }))
  t.strictSame(await entriesOf(others), Object.entries({ home: 3, 'pages:home': 1, 'pages:news': 2 }))
  await pages.set('home', 'new')
  t.equal(await pages.get('home'), 'new')
  t.equal(await pages.delete('home'), true)
  t.equal(await pages.get('home'), undefined, 'the old entry does not come back')
  t.equal(await pages.delete('news'), true)
  t.equal(await pages.delete('news'), false)
  t.strictSame(await entriesOf(others), [['home', 3]])
})

t.test('only the first calls wait for a cluster that is away', async t => {
  const [port] = await freePorts(1)
  const listen = `127.0.0.1:${port}`
  const db = connect([listen], { timeout: 200 })
  t.teardown(() => db.close())
  const store = new KeyvStore(db)
  await t.rejects(store.get('key'), { code: 'TIMED_OUT' })
  const calls: readonly Promise<unknown>[] = [
    store.get('key'),
    store.set('key', 'value'),
    store.delete('key'),
    store.clear()
  ]
  for (const call of calls) {
    await t.rejects(call, { code: 'UNAVAILABLE', message: 'the cluster does not answer' })
  }
  const node = await startStore({ id: 'n1', listen, dataDir: t.testdir({}), ballast: '0' })
  t.teardown(() => node.stop())
  await until('the cluster', () =>
    store.set('key', 'value').then(
      () => true,
      () => false
    )
  )
  t.equal(await store.get('key'), 'value')
})

t.test('namespaces of Keyv 6 do not meet those that begin with them', needsKeyv6, async t => {
  const [db] = await startClients(t, 1)
  const store = new KeyvStore(db!)
  const [a, ab, none] = [
    new Keyv({ store, namespace: 'a' }),
    new Keyv({ store, namespace: 'a:b' }),
    new Keyv({ store })
  ]
  await Promise.all([a.set('x', 1), a.set(':x', 2), ab.set('x', 3), none.set('x', 4)])
  await new Keyv5({ store: new KeyvStore(db!), namespace: 'a:b' }).set('y', 5)
  t.strictSame(await a.get(['x', ':x', 'b:y']), [1, 2, undefined])
  t.strictSame(await ab.get(['x', 'y']), [3, 5])
  t.equal(await none.get('x'), 4)
  t.strictSame(await entriesOf(a), Object.entries({ ':x': 2, x: 1 }))
})

t.test(
  'a store object that two namespaces of Keyv 5 share keeps their entries apart, and refuses to clear',
  async t => {
    const [db] = await startClients(t, 1)
    const store = new KeyvStore(db!)
    const [pages, users] = ['pages', 'users'].map(namespace => new Keyv5({ store, namespace, throwOnErrors: true }))
    await pages!.set('key', 'page')
    await users!.set('key', 'user')
    const warnings = t.capture(process, 'emitWarning', () => {})
    await t.rejects(pages!.clear(), { code: 'BAD_REQUEST', message: /'pages', 'users' share one KeyvStore/ })
    t.equal(warnings().length, 1)
    const alone = new Keyv5({ store: new KeyvStore(db!), namespace: 'users' })
    t.equal(await alone.get('key'), 'user')
    alone.namespace = 'pages'
    t.equal(await alone.get('key'), 'page')
    await alone.clear()
    t.same([await pages!.get('key'), await users!.get('key')], [undefined, 'user'])
  }
)

t.test('values of a custom serializer are stored as they are', async t => {
  const [db] = await startClients(t, 1)
  const serialize = ({ value }: { readonly value?: unknown }): string => `<${String(value)}>`
  const deserialize = (text: string) => ({ value: text.slice(1, -1) as never })
  const options = hasKeyv6
    ? { serialization: { stringify: serialize, parse: deserialize } }
    : { serialize, deserialize }
  const keyv = new Keyv({ store: new KeyvStore(db!), ...options })
  for (const value of ['first', 'second']) await keyv.set('key', value)
  t.equal(await keyv.get('key'), 'second')
  t.match(await db!.get(hasKeyv6 ? 'keyv/key' : 'keyv/keyv:key'), { value: '<second>' })
  t.equal(await keyv.delete('key'), true)
})

t.test('the node in the same process answers reads', async t => {
  const ports = await freePorts(2)
  const cluster = ports.map((port, at) => `n${at}=127.0.0.1:${port}`).join()
  const directory = t.testdir({})
  const nodes = await Promise.all(
    ['n0', 'n1'].map(id => startStore({ id, cluster, dataDir: `${directory}/${id}`, ballast: '0' }))
  )
  t.teardown(() => Promise.all(nodes.map(node => node.stop())))
  for (const { db } of nodes) await db.put('key', 'value', { timeout: '60s' })
  // A busy node hands reads to the leader, so one round without such reads is enough.
  const rounds = until('reads that the leader does not answer', async () => {
    const [leader, follower] = nodes[0]!.status().role === 'leader' ? nodes : nodes.toReversed()
    const readsOfLeader = async () =>
      /^stretto_reads_total \d+/m.exec(await (await fetch(`http://${leader!.address}/metrics`)).text())![0]
    const keyv = new Keyv({ store: new KeyvStore(follower!.db), throwOnErrors: true })
    const before = await readsOfLeader()
    await keyv.get('key')
    await keyv.get(['key', 'other'])
    return (await readsOfLeader()) === before
  })
  await t.resolves(rounds)
})
