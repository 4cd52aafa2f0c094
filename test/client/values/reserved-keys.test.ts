// Typed namespaces do not contain the keys of locks, semaphores, elections and queues.
import { deepStrictEqual } from 'node:assert/strict'
import fc from 'fast-check'
import t from 'tap'
import { cmp, op } from '../../../lib/client/client.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const sim = await new SimClients(5).awaitBootstrap()
const { db } = sim.client()

async function keysOf(entries: AsyncIterable<{ key: string }>): Promise<string[]> {
  const keys: string[] = []
  for await (const { key } of entries) keys.push(key)
  return keys
}

void t.test('locks, permits and candidates disturb no read of their namespace or of an outer one', async t => {
  const lots = db.sub<{ price: number }>('a/lots/', 'json')
  const outer = db.sub('a/', 'json')
  const watch = outer.watch({ previous: true })
  const latest = lots.watch({ latest: true })
  const early = await sim.end(lots.mirror())
  const held = await sim.end(
    Promise.all([lots.lock('lamp'), lots.semaphore('s', 2).acquire(), lots.election('e').campaign({ price: 0 })])
  )
  await sim.end(lots.put('lamp', { price: 2 }))
  t.match((await sim.end(watch.next())).value, { changes: [{ entry: { key: 'lots/lamp' } }] })
  t.same(
    (await sim.end(latest.next())).value?.changes.map(({ entry }) => entry.key),
    ['lamp']
  )
  for (const mirror of [early, await sim.end(outer.mirror())]) t.equal(mirror.size, 1)
  t.same(await sim.end(Promise.all([lots.count(), outer.count(), db.count({ prefix: 'a/' })])), [1, 1, 4])
  t.same(await sim.end(keysOf(outer.range({ limit: 1 }))), ['lots/lamp'])
  t.match(await sim.end(outer.transact(tx => tx.range({ limit: 2 }))), { length: 1 })
  const { responses } = await sim.end(
    lots
      .txn()
      .then(op.count(), op.getRange({ limit: 1 }))
      .commit()
  )
  t.match(responses, [1, { entries: [{ key: 'lamp' }], more: false }])
  t.same((await sim.end(lots.election('e').leader()))?.value, { price: 0 })

  const deletions = [
    () => lots.deleteRange({ prefix: '' }),
    () => lots.deleteRange({ to: 'z' }, { atomic: false }),
    () => outer.deleteRange({ prefix: 'lots/' }),
    async () =>
      (
        await lots
          .txn()
          .then(op.deleteRange({ prefix: '' }))
          .commit()
      ).responses[0]!
  ]
  for (const deletion of deletions) {
    await sim.end(Promise.all([lots.put('lamp', { price: 1 }), lots.put('\0k', { price: 1 })]))
    t.equal((await sim.end(deletion())).deleted, 2)
  }
  t.ok(
    (
      await sim.end(
        lots
          .txn()
          .if(cmp({ prefix: '' }).absent())
          .commit()
      )
    ).succeeded
  )
  for (const fencing of held) await sim.end(db.put('still-held', '', { fencing }))
  t.match(await sim.rejection(lots.put('\0lock\0lamp\0x', { price: 1 })), { message: /reserved/ })
})

void t.test('a watch that names the key of a lock reports its release', async t => {
  const all = db.sub('', 'json')
  const lock = await sim.end(all.lock('named'))
  const watch = all.watch({ key: lock.key })
  await sim.end(lock.release())
  t.match((await sim.end(watch.next())).value, { changes: [{ type: 'delete' }] })
})

void t.test('a range returns the keys of the user, whatever reserved keys lie between them', async () => {
  const own = fc.constantFrom('\0', '\0a', '\0k', '\0lock', '\0z', 'a', 'a/', 'a/b', 'b', 'é')
  const reserved = fc
    .tuple(fc.constantFrom('', 'a/', 'é'), fc.constantFrom('lock', 'jobqueue'), fc.nat(2), fc.nat(9))
    .map(([namespace, kind, name, rest]) => `${namespace}\0${kind}\0${name}\0${rest}`)
  const bound = fc.option(own, { nil: undefined })
  const limit = fc.option(fc.integer({ min: 1, max: 6 }), { nil: undefined })
  const options = fc.record({ from: bound, to: bound, limit, reverse: fc.boolean() })
  let round = 0
  const property = fc.asyncProperty(fc.uniqueArray(own), fc.array(reserved), options, async (keys, others, asked) => {
    const prefix = `p${round++}/`
    await sim.end(
      Promise.all([...keys.map(key => db.put(prefix + key, '1')), ...others.map(key => db.put(prefix + key, ''))])
    )
    const within = keys.filter(key => key >= (asked.from ?? '') && (asked.to === undefined || key < asked.to)).sort()
    const expected = (asked.reverse ? within.toReversed() : within).slice(0, asked.limit)
    deepStrictEqual(await sim.end(keysOf(db.sub(prefix, 'json').range(asked))), expected)
  })
  await fc.assert(property, { numRuns: 150 })
})

void t.test('a range passes a queue that fills many pages', async t => {
  const value = 'x'.repeat(100_000)
  await sim.end(Promise.all(Array.from({ length: 30 }, (_, at) => db.put(`q/m\0jobqueue\0mail\0${at}`, value))))
  await sim.end(Promise.all([db.put('q/a', '1'), db.put('q/z', '1')]))
  t.same(await sim.end(keysOf(db.sub('q/', 'json').range())), ['a', 'z'])
  t.same(await sim.end(keysOf(db.sub('q/', 'json').range({ reverse: true }))), ['z', 'a'])
})

void t.test('a mirror that an error has ended throws on access; an aborted one stays readable', async t => {
  const values = db.sub('m/', 'json')
  await sim.end(values.put('a', 1))
  const stop = new AbortController()
  const [failed, aborted] = await sim.end(Promise.all([values.mirror(), values.mirror({ signal: stop.signal })]))
  stop.abort()
  const error = new Promise(resolve => void failed.on('error', resolve))
  await sim.end(Promise.all([db.put('m/b', 'no JSON'), error]))
  for (const access of [() => failed.get('a'), () => failed.size, () => failed.entries(), () => [...failed]]) {
    t.throws(access, { code: 'BAD_REQUEST', message: /'m\/b' cannot be decoded/ })
  }
  t.equal(aborted.get('a')?.value, 1)
})
