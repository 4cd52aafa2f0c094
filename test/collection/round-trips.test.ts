// The round trips of the calls that concern a whole collection, in virtual time.
import t from 'tap'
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
