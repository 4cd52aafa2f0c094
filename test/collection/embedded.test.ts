// Collections with a real node: the client of an embedded store, tracing, and the separate bundle for web pages.

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import t from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import type { CallTrace } from '../../lib/client/nodejs/call-tracing.ts'
import * as library from '../../lib/collection/collection.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import type { StoreSession } from '../../lib/embedded/store-session.ts'
import { bundle } from '../helpers/client/bundle.ts'

void t.test('collections work in an embedded store', async t => {
  const [port] = await freePorts(1)
  const store = await startStore({ listen: `127.0.0.1:${port}`, dataDir: t.testdir({}), ballast: '0', timeout: '1m' })
  t.teardown(() => store.stop())
  const options = { unique: { code: ['code'] } } as const

  await t.test('the handover and tracing see the calls', async t => {
    const items = library.createCollection(store.db, 'r/', 'json', options)
    const traces: string[] = []
    const note = (call: unknown): void => void traces.push(`${(call as CallTrace).command} ${(call as CallTrace).key}`)
    subscribe('tracing:stretto:command:start', note)
    await items.put('a', { code: 1 })
    await items.by.code.count()
    unsubscribe('tracing:stretto:command:start', note)
    t.strictSame(traces, ['declareIndex r/', 'put r/a', 'indexes undefined', 'index r/'])
    await items.put(Uint8Array.of(0xfe), { code: 2 })
    const session = store.db.internals.session as StoreSession
    let calls = 0
    session.onCall = () => calls++
    session.onWatch = watch => watch.fail(new Error('moved away'))
    t.equal((await items.by.code.get({ code: 2 }))?.keyBytes?.buffer.byteLength, 1, 'a key owns its memory')
    await t.rejects(items.by.code.live().next(), /moved away/)
    await store.db.transact(tx => tx.in(items.by.code).count())
    t.equal(calls, 3)
    session.onWatch = undefined
  })

  await t.test('a bundle with its own copies of the classes works with the client', async t => {
    const { text } = await bundle(`export * from './lib/collection/collection.ts'`)
    const bundled = (await import(`data:text/javascript,${encodeURIComponent(text)}`)) as typeof library
    const items = bundled.createCollection(store.db, 'b/', 'json', options)
    await using live = items.by.code.live()
    t.same((await live.next()).value?.entries, [])
    await items.transact(async tx => tx.put('a', { code: await tx.in(items.by.code).count() }))
    t.match((await live.next()).value, { entries: [{ value: { code: 0 } }] })
    await store.db.put('b/bad', 'no JSON')
    await t.rejects(live.next(), { code: 'BAD_REQUEST' })
  })
})
