// Reads that the node in the process of the client answers from its own state.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type EmbeddedStore, startStore } from '../../lib/embedded/embed.ts'

const session = { consistency: 'session' } as const

t.test('each instance reads what it has written, whichever node leads', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(3)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const stores = await Promise.all(
    Object.keys(cluster).map(id => startStore({ id, cluster, dataDir: join(directory, id) }))
  )
  t.teardown(() => Promise.all(stores.map(store => store.stop())))
  const writeAndRead = async ({ db }: EmbeddedStore, at: number): Promise<void> => {
    for (let count = 0; count < 50; count++) {
      const { revision } = await db.put(`count/${at}`, String(count))
      t.match(await db.get(`count/${at}`, session), { value: String(count), modRevision: revision })
    }
  }
  await Promise.all(stores.map(writeAndRead))
  // What one client has seen is a least revision for the client of another instance.
  const { revision } = await stores[0]!.db.put('shared', 'new')
  for (const { db } of stores) t.match(await db.get('shared', { ...session, minRevision: revision }), { value: 'new' })

  const seesAll = async (writers: readonly EmbeddedStore[]): Promise<void> => {
    for (let count = 0; count < 20; count++) {
      for (const writer of writers) {
        const value = `${count} of ${writer.address}`
        await writer.db.put('shared', value)
        for (const entry of await Promise.all(writers.map(({ db }) => db.get('shared')))) t.equal(entry?.value, value)
      }
    }
  }
  await seesAll(stores)
  const leader = stores.find(store => store.status().role === 'leader')!
  await leader.stop()
  await seesAll(stores.filter(store => store !== leader))
})

t.test('many reads at once, large values, signals and the end of the store', async t => {
  const [port] = await freePorts(1)
  const store = await startStore({ id: 'n1', listen: `127.0.0.1:${port}`, dataDir: t.testdir({}), openMetrics: true })
  t.teardown(() => store.stop())
  const { db } = store
  const keys = Array.from({ length: 300 }, (_, at) => `large/${at}`)
  const value = 'x'.repeat(100_000)
  // A slow machine would refuse 30 MB of writes at once as overload.
  for (const key of keys) await db.put(key, value)
  t.equal(await db.get('absent', session), null)
  const metrics = async (): Promise<string> => await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()
  t.match(await metrics(), /^stretto_request_seconds_count\{operation="get",outcome="ok"\} 1$/m)
  // One answer has at most 8 MiB.
  const entries = await Promise.all(keys.map(key => db.get(key, session)))
  t.ok(entries.every((entry, at) => entry?.key === keys[at] && entry?.value === value))

  const gone = new AbortController()
  const aborted = db.get('large/1', { ...session, signal: gone.signal })
  gone.abort(new Error('the visitor has left'))
  await t.rejects(aborted, { message: 'the visitor has left' })

  const last = db.get('large/2', session)
  await Promise.all([store.stop(), last.then(entry => t.equal(entry?.value, value))])
  await t.rejects(db.get('large/2', session), { code: 'STOPPED' })
})

t.test('the rights of the user hold', async t => {
  const [port] = await freePorts(1)
  const options = { id: 'n1', listen: `127.0.0.1:${port}`, dataDir: t.testdir({}) }
  const first = await startStore(options)
  t.teardown(() => first.stop())
  await first.db.put('secret', 'value')
  await first.db.put('shop/1', 'shoe')
  const { auth } = first.db
  await auth.addUser('root', 'of the root')
  await auth.grantRole('root', 'root')
  await auth.addRole('shop')
  await auth.grantPermission('shop', 'read', { prefix: 'shop/' })
  await auth.addUser('shop', 'of the shop')
  await auth.grantRole('shop', 'shop')
  await auth.enable()
  await first.stop()
  const store = await startStore({ ...options, user: 'shop', password: 'of the shop' })
  t.teardown(() => store.stop())
  t.match(await store.db.get('shop/1', session), { value: 'shoe' })
  await t.rejects(store.db.get('secret', session), { code: 'PERMISSION_DENIED' })
})
