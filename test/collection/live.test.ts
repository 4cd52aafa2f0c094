// Live queries: what they read, what they survive, and how they end.

import { getEventListeners } from 'node:events'
import t from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { redeclareAfterMs } from '../../lib/protocol/kv/indexes/commands.ts'
import type { SimCollections } from '../helpers/sim/sim-collections.ts'
import { collectionTest, errorOf, keysOf } from '../helpers/sim/sim-collections.ts'

async function begin(world: SimCollections) {
  const plain = world.other.sub('r/', 'json')
  await Promise.all([plain.put('a', { n: 1 }), plain.put('b', { n: 2 }), plain.put('c', { n: 3 })])
  const index = createCollection(world.db, 'r/', 'json', { indexes: { n: ['n'] } }).by.n
  const live = index.live({ limit: 2 })
  const next = async () => (await live.next()).value!.entries
  const first = await next()
  await world.sleep(50)
  world.queries.length = 0
  return { plain, index, live, next, first, session: world.db.internals.session }
}

collectionTest(t, 'an edit needs no read, and unchanged records keep their objects', async (t, world) => {
  const { plain, live, next, first, session } = await begin(world)
  await plain.put('c', { n: 4 })
  // These edits exceed the credit of a watch, and nobody reads them.
  for (let edit = 0; edit < 8; edit++) await plain.put('b', { n: 2, text: 'x'.repeat(50_000) })
  const { revision } = await plain.put('b', { n: 2, edit: 'last' })
  await world.sleep(50)
  const edited = (await live.next()).value!
  t.strictSame(edited, { entries: await plain.getMany(['a', 'b']), revision })
  t.equal(edited.entries[0], first[0])
  t.equal(world.queries.length, 0)
  await plain.put('c', { n: 0 })
  const moved = await next()
  t.equal(keysOf(moved), 'c,a')
  t.equal(moved[1], first[0])
  await world.sleep(50)
  t.strictSame([world.queries.map(({ known }) => known !== null), session.watches.count], [[true], 1])
})

collectionTest(t, 'equal queries share the work, and each begins with all earlier writes', async (t, world) => {
  const { plain, index, live, first, session } = await begin(world)
  const others = Array.from({ length: 5 }, () => index.live({ limit: 2 }))
  const results = await Promise.all(others.map(each => each.next()))
  t.not(results[0]!.value!.entries[0]!.value, first[0]!.value)
  await live.return!()
  await world.sleep(50)
  t.strictSame([world.queries.length, session.watches.count], [1, 1])
  world.answerWith = answer => world.sleep(200).then(() => answer)
  await plain.delete('a')
  await world.sleep(50)
  await plain.delete('b')
  t.equal(keysOf((await index.live({ limit: 2 }).next()).value!.entries), 'c')
  t.equal(keysOf((await others[0]!.next()).value!.entries), 'c')
})

collectionTest(
  t,
  'it survives a drop, a rebuild, a long build, and a compaction while it is disconnected',
  async (t, world) => {
    const { plain, next, first, session } = await begin(world)
    const disturbances = [
      () => world.drop(1),
      () => world.rebuild(2),
      async () => {
        world.pretend({ kind: 'building', visitedKeys: 1 })
        void world.sleep(25_000).then(() => world.pretend(null))
      },
      async () => {
        session.context.connections.active!.close('the test cuts it')
        world.sim.halt(world.client, 5_000)
      }
    ]
    for (const [at, disturb] of disturbances.entries()) {
      const result = next()
      await disturb()
      await world.sleep(at * 200)
      await plain.put(`new${at}`, { n: 1.9 - at / 10 })
      await world.compact()
      t.equal(keysOf(await result), `a,new${at}`)
      t.equal((await result)[0], first[0])
      await world.sleep(50)
    }
  }
)

collectionTest(t, 'it trusts no revision of another cluster', async (t, world) => {
  const { plain, next, session } = await begin(world)
  world.moveToCluster('restored')
  session.watches.fail(new StrettoError('BAD_REQUEST', 'the client is not connected to that cluster'))
  await world.sleep(100)
  world.answerWith = async answer => {
    world.moveToCluster('restored again')
    return answer
  }
  await plain.delete('a')
  t.equal(keysOf(await next()), 'b,c')
  t.strictSame(
    world.queries.map(({ known }) => known !== null),
    [false, true, false]
  )
})

collectionTest(t, 'it keeps its index in use', async (t, world) => {
  await begin(world)
  await world.sleep(1.2 * redeclareAfterMs)
  t.strictSame([world.declarations, world.queries.length], [2, 0])
})

collectionTest(t, 'a break, the signal, a refusal and the close end it, and leave nothing behind', async (t, world) => {
  const { index, live, session } = await begin(world)
  const pending = live.next()
  await live.return!()
  t.match(await pending, { done: true })
  t.ok(session.isIdle)
  for (const ms of [0, 50, 500]) {
    const stop = new AbortController()
    world.answerWith = answer => world.sleep(100).then(() => answer)
    const stopped = index.live({ limit: 2, signal: stop.signal })
    await world.sleep(ms)
    stop.abort(new Error('enough'))
    await t.rejects(stopped.next(), /enough/)
    await t.rejects(index.live({ signal: stop.signal }).next(), /enough/)
    await world.sleep(200)
    t.strictSame([session.isIdle, getEventListeners(stop.signal, 'abort')], [true, []])
  }
  const refused = index.live({ limit: 2 })
  await refused.next()
  session.watches.fail(new StrettoError('PERMISSION_DENIED', 'revoked'))
  await t.rejects(refused.next(), /revoked/)
  world.answerWith = () => Promise.reject(new StrettoError('BAD_REQUEST', 'the nodes belong to another cluster now'))
  await t.rejects(index.live().next(), /another cluster/)
  world.answerWith = () => new Promise(() => {})
  const closed = errorOf(index.live().next())
  await world.sleep(50)
  await world.db.close()
  t.match(await closed, { code: 'STOPPED' })
  await t.rejects(index.live().next(), { code: 'STOPPED' })
})
