// The events of calls on the tracing channel, with a real node.
import { tracingChannel } from 'node:diagnostics_channel'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import type { CallTrace } from '../../lib/client/nodejs/call-tracing.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import type { StoreClient } from '../../lib/embedded/store.ts'
import { eventually } from '../helpers/time/real-time.ts'

const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir: t.testdir({}) })
const db = connect([store.address])
t.teardown(async () => {
  await db.close()
  await store.stop()
})
await db.ready({ timeout: '30s' })

type Event = CallTrace & { readonly error?: unknown }

/** The contexts of the calls that `run` makes, and the names of their events. */
async function traced(run: () => Promise<unknown>): Promise<{ calls: Event[]; events: string[] }> {
  const [calls, events]: [Event[], string[]] = [[], []]
  const note = (name: string) => (context: object) => {
    events.push(name)
    if (name === 'start') calls.push(context as Event)
  }
  const names = ['start', 'end', 'asyncStart', 'asyncEnd', 'error'] as const
  const handlers = Object.fromEntries(names.map(name => [name, note(name)])) as Record<
    (typeof names)[number],
    () => void
  >
  const channel = tracingChannel<unknown, CallTrace>('stretto:command')
  channel.subscribe(handlers)
  await run().finally(() => channel.unsubscribe(handlers))
  return { calls, events }
}

t.test('a call has events with its node, fate and stages, and the same result', async t => {
  const [host, port] = store.address.split(':')
  const node = { node: 'n1', serverAddress: host, serverPort: Number(port) }
  const written = await traced(async () => t.same(Object.keys(await db.put('a', '1')), ['revision']))
  t.same(written.events, ['start', 'end', 'asyncStart', 'asyncEnd'])
  t.match(written.calls, [
    { ...node, command: 'put', key: 'a', fate: 'applied', timings: { total: Number, sync: Number } }
  ])
  const read = await traced(async () => t.notOk('timings' in (await db.get('a'))!))
  t.match(read.calls, [
    { ...node, command: 'get', key: 'a', fate: undefined, timings: { total: Number, query: Number } }
  ])
  await traced(async () => {
    t.ok((await db.put('a', '2', { explain: true })).timings)
    t.ok((await db.get('a', { explain: true }))!.timings)
  })
  const others = await traced(async () => {
    await db.namespace('b/').increment('c')
    await db.txn().commit()
    await db.count()
  })
  t.match(others.calls, [
    { command: 'increment', key: 'b/c' },
    { command: 'txn', key: undefined },
    { command: 'count' }
  ])
})

t.test('a call that reads a range has one set of events', async t => {
  const typed = db.sub('typed/', 'json')
  await typed.put('a', 1)
  const { calls } = await traced(async () => {
    await typed.page({ limit: 1 })
    await typed.count()
    await typed.transact(tx => tx.range({}))
    await t.rejects(typed.page({ limit: 1, atRevision: 1e9 }))
  })
  const answered = { key: 'typed/', node: 'n1', fate: undefined, timings: { total: Number, query: Number } }
  t.same(
    calls.map(({ command }) => command),
    ['page', 'count', 'range', 'page']
  )
  t.match(calls, [answered, { ...answered, result: 1 }, answered, { error: { code: 'FUTURE_REVISION' } }])
})

t.test('an embedded store answers a traced get from its own node, even on a follower', async t => {
  const directory = t.testdir({})
  const cluster = Object.fromEntries((await freePorts(2)).map((port, at) => [`n${at}`, `127.0.0.1:${port}`]))
  const stores = await Promise.all(
    Object.keys(cluster).map(id =>
      startStore({ id, cluster, ballast: '0', dataDir: join(directory, id), timeout: '30s' })
    )
  )
  t.teardown(() => Promise.all(stores.map(each => each.stop())))
  await stores[0]!.db.put('a', '1')
  const { seenIndex } = (stores[0]!.db as StoreClient<string>).session.context
  for (const [at, { db, address }] of stores.entries()) {
    await db.ready()
    // The revision rises while a node applies a batch, but the index, which a session needs too, only at its end.
    t.ok(await eventually(() => stores[at]!.status().appliedIndex >= seenIndex))
    const { calls } = await traced(async () => {
      t.notOk('timings' in (await db.get('a', { consistency: 'session' }))!)
      t.match(await db.get('a', { consistency: 'session', explain: true }), {
        timings: { query: Number, reply: Number }
      })
      // The own node fails this read, so the client sends it to the cluster.
      await t.rejects(db.get('a', { atRevision: 1e9 }), { code: 'FUTURE_REVISION' })
    })
    const own = { command: 'get', key: 'a', node: `n${at}`, serverPort: Number(address.split(':')[1]) }
    t.match(calls, [{ ...own, timings: { query: Number, reply: Number } }, own, { error: { code: 'FUTURE_REVISION' } }])
    t.equal(calls.length, 3)
  }
})

t.test('a call that fails has its error and fate', async t => {
  const failed = await traced(() => t.rejects(db.put('a', '3', { ifAbsent: true }), { code: 'CONDITION_FAILED' }))
  t.same(failed.events, ['start', 'end', 'error', 'asyncStart', 'asyncEnd'])
  t.match(failed.calls, [{ command: 'put', fate: 'not-applied', error: { code: 'CONDITION_FAILED' } }])
  const lost = connect(['127.0.0.1:1'], { timeout: 100 })
  const unsent = await traced(() => t.rejects(lost.put('a', '4'), { code: 'TIMED_OUT' }))
  t.match(unsent.calls, [{ fate: 'not-applied', node: undefined, timings: undefined }])
  await lost.close()
})

t.test('without subscribers a call has no events', async t => {
  const { events } = await traced(async () => {})
  await db.put('a', '5')
  t.same(events, [])
})
