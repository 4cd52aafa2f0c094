// The round trips of the calls that concern a whole collection, in virtual time.
import t from 'tap'
import * as v from 'valibot'
import { createCollection } from '../../lib/collection/collection.ts'
import type { KvMachine } from '../../lib/state/kv/kv-machine.ts'
import { collectionTest, type SimCollections } from '../helpers/sim/sim-collections.ts'

function setRoundTrip({ sim }: SimCollections, ms: number): void {
  Object.assign(sim.cluster.memoryNetwork, { carry: null, delayMs: () => ms / 2 })
}

collectionTest(t, 'ready takes two round trips and one query for any number of indexes', async (t, world) => {
  const { db, other, sim } = world
  const indexes = Object.fromEntries(Array.from('abcdefgh', field => [field, [field] as const]))
  await createCollection(other, 'r/', 'json', { indexes }).ready()
  await db.put('session', 'open')
  setRoundTrip(world, 150)
  const { session } = db.internals
  const queries = t.capture(session, 'sendRead', session.sendRead.bind(session))
  const begunAt = sim.now
  await createCollection(db, 'plain/', 'json').ready()
  await createCollection(db, 'r/', 'json', { indexes }).ready()
  t.strictSame([Math.round((sim.now - begunAt) / 150), queries().length], [2, 1])
})

collectionTest(t, 'ready waits for the last index, and names it at a timeout', async (t, world) => {
  const { db } = world
  await Promise.all(Array.from({ length: 300 }, (_, at) => db.put(`r/${at}`, '{}')))
  await createCollection(db, 'r/', 'json', { indexes: { a: ['a'] } }).ready()
  const { indexes } = world.sim.cluster.nodes[0]!.machine as unknown as KvMachine
  Object.defineProperty(indexes, 'nextBuild', { value: null, configurable: true })
  const items = createCollection(db, 'r/', 'json', { indexes: { a: ['a'], b: ['b'] } })
  await t.rejects(items.ready({ timeout: 500 }), { code: 'TIMED_OUT', message: /'b' is still being built/ })
  Reflect.deleteProperty(indexes, 'nextBuild')
  await t.resolves(items.ready())
})

for (const [name, roundTripMs, smallRecords, pages] of [
  ['small pages from a near node', 1, Infinity, [100, 100, 100, 100]],
  ['larger pages from a far node', 150, Infinity, [100, 100, 400, 50]],
  ['small pages of large records from a far node', 150, 0, [100, 100, 100, 50]],
  ['few large records at a time when they follow small ones', 150, 200, [100, 100, 100, 50]]
] as const) {
  collectionTest(t, `rewrite takes ${name}`, async (t, world) => {
    const { db, sim } = world
    const length = pages.reduce((sum, records) => sum + records, 0)
    const valueAt = (at: number): string => JSON.stringify({ text: at < smallRecords ? '' : 'x'.repeat(3_000) })
    await Promise.all(Array.from({ length }, (_, at) => db.put(`r/${1_000 + at}`, valueAt(at))))
    setRoundTrip(world, roundTripMs)
    const { session } = db.internals
    const sendWrite = session.sendWrite.bind(session)
    const writesByTime = new Map<number, number>()
    session.sendWrite = (...request) => {
      writesByTime.set(sim.now, (writesByTime.get(sim.now) ?? 0) + 1)
      return sendWrite(...request)
    }
    const items = createCollection(db, 'r/', v.object({ text: v.string(), plan: v.optional(v.string(), 'free') }))
    t.strictSame(await items.rewrite(), { checked: length, rewritten: length })
    t.strictSame([...writesByTime.values()], pages)
  })
}
