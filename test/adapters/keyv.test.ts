// The storage adapter with Keyv.
import { Keyv } from 'keyv'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { KeyvStore } from '../../lib/adapters/keyv/keyv.ts'
import { connect } from '../../lib/client/client.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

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
  const found: unknown[] = []
  for await (const entry of users.iterator!(undefined)) found.push(entry)
  t.same(found, [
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
  await t.rejects(keyv.get(['key', 'other']), { code: 'STOPPED' })
})

t.test('entries of Keyv 5 stay after an upgrade to Keyv 6', async t => {
  const [db] = await startClients(t, 1)
  const pages = new Keyv({ store: new KeyvStore(db!), namespace: 'pages' })
  const others = new Keyv({ store: new KeyvStore(db!) })
  await pages.set('home', 1)
  await pages.set('news', 2)
  await others.set('home', 3)
  // Keyv 6 sets no namespace, and separates it from the key by two colons.
  const store = new KeyvStore(db!)
  const namesOf = async (namespace?: string): Promise<string[]> => {
    const names: string[] = []
    for await (const [name] of store.iterator(namespace)) names.push(name)
    return names
  }
  t.same(await store.getMany(['pages::home', 'pages::away', 'home']), ['{"value":1}', undefined, '{"value":3}'])
  t.same(await namesOf('pages'), ['pages::home', 'pages::news'])
  t.same(await namesOf(), ['home', 'pages:home', 'pages:news'])
  await store.set('pages::home', 'new')
  t.equal(await store.get('pages::home'), 'new')
  t.equal(await store.delete('pages::home'), true)
  t.equal(await store.get('pages::home'), undefined, 'the old entry does not come back')
  t.equal(await store.delete('pages::news'), true)
  t.equal(await store.delete('pages::news'), false)
  t.same(await namesOf(), ['home'])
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

t.test('namespaces of Keyv 6 do not meet those that begin with them', async t => {
  const [db] = await startClients(t, 1)
  const store = new KeyvStore(db!)
  const names = ['a::x', 'a:b::x', 'a:::x', 'x']
  for (const name of names) await store.set(name, JSON.stringify({ value: name }))
  await new Keyv({ store: new KeyvStore(db!), namespace: 'a:b' }).set('y', 'of Keyv 5')
  t.same(
    await store.getMany([...names, 'a::b:y', 'a:b::y']),
    [...names, undefined, 'of Keyv 5'].map(value => value && JSON.stringify({ value }))
  )
  const listed: string[] = []
  for await (const [name] of store.iterator('a')) listed.push(name)
  t.same(listed, ['a:::x', 'a::x'])
})

t.test('a store object that two namespaces share keeps their entries apart, and refuses to clear', async t => {
  const [db] = await startClients(t, 1)
  const store = new KeyvStore(db!)
  const [pages, users] = ['pages', 'users'].map(namespace => new Keyv({ store, namespace, throwOnErrors: true }))
  await pages!.set('key', 'page')
  await users!.set('key', 'user')
  const warnings = t.capture(process, 'emitWarning', () => {})
  await t.rejects(pages!.clear(), { code: 'BAD_REQUEST', message: /'pages', 'users' share one KeyvStore/ })
  t.equal(warnings().length, 1)
  const alone = new Keyv({ store: new KeyvStore(db!), namespace: 'users' })
  t.equal(await alone.get('key'), 'user')
  alone.namespace = 'pages'
  t.equal(await alone.get('key'), 'page')
  await alone.clear()
  t.same([await pages!.get('key'), await users!.get('key')], [undefined, 'user'])
})

t.test('values of a custom serializer are stored as they are', async t => {
  const [db] = await startClients(t, 1)
  const serialize = ({ value }: { readonly value?: unknown }): string => `<${String(value)}>`
  const deserialize = (text: string) => ({ value: text.slice(1, -1) as never })
  const keyv = new Keyv({ store: new KeyvStore(db!), serialize, deserialize })
  for (const value of ['first', 'second']) await keyv.set('key', value)
  t.equal(await keyv.get('key'), 'second')
  t.match(await db!.get('keyv/keyv:key'), { value: '<second>' })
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
