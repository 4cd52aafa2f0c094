// Queries inside `transact`.
import t from 'tap'
import { createCollection } from '../../lib/collection/collection.ts'
import { collectionTest, errorOf, keysOf } from '../helpers/sim/sim-collections.ts'

const options = { indexes: { state: ['state'] }, unique: { code: ['code'] } } as const
const open = { where: { state: 'open' } }

collectionTest(t, 'the function runs again exactly if a result has changed', async (t, { db, other }) => {
  const items = createCollection(db, 'r/', 'json', options)
  const plain = other.sub('r/', 'json')
  await items.put('a', { state: 'open' })
  const runsWith = async (call: 'count' | 'range', change: () => Promise<unknown>): Promise<number> => {
    let runs = 0
    await db.transact(async tx => {
      const before = await tx.in(items.by.state)[call](open)
      if (runs++ === 0) await change()
      t.strictSame(await tx.in(items.by.state)[call](open), before)
      tx.put('total', '')
    })
    return runs
  }
  t.equal(await runsWith('count', () => plain.put('b', { state: 'open' })), 2)
  t.equal(await runsWith('count', () => plain.delete('b')), 2)
  t.equal(await runsWith('count', () => plain.put('a', { state: 'open', edit: 1 })), 1)
  t.equal(await runsWith('range', () => plain.put('a', { state: 'open', edit: 2 })), 2)
  t.equal(await runsWith('range', () => plain.put('c', { state: 'closed' })), 1)
})

collectionTest(t, 'the function runs again if its revision is older than the index', async (t, { db }) => {
  await db.put('r/a', '{"state":"open"}')
  const items = createCollection(db, 'r/', 'json', options)
  let runs = 0
  const count = await db.transact(async tx => {
    runs++
    await tx.get('first')
    return await tx.in(items.by.state).count(open)
  })
  t.strictSame([count, runs], [1, 2])
})

collectionTest(t, 'a loop of get and put sends no records that cannot match, and uses no ranges', async (t, world) => {
  const items = createCollection(world.db, 'r/', 'json', options)
  await items.by.code.count()
  world.queries.length = 0
  await world.db.transact(async tx => {
    tx.put('elsewhere', '{"code":7}')
    tx.in(items).increment('counter')
    for (let code = 0; code < 100; code++) {
      if ((await tx.in(items.by.code).get({ code })) === null) tx.in(items).put(`${code}`, { code })
    }
    t.match(await tx.in(items.by.code).get({ code: 7 }), { key: '7', modRevision: 0 })
  })
  t.strictSame([world.queries.length, world.queries.flatMap(({ pending }) => pending).length], [101, 1])
  t.equal(await items.count(), 101)
})

collectionTest(
  t,
  'a query sees counters, escapes and a replaced oversized record, but no later write',
  async (t, { db }) => {
    await db.sub('r/', 'json').put('large', { tags: Array.from({ length: 300 }, (_, n) => n) })
    const items = createCollection(db, 'r/', 'json', { indexes: { tag: ['tags[]'] } })
    await t.rejects(items.by.tag.count({ where: { tags: 1 } }), { code: 'TOO_LARGE' })
    await db.transact(async tx => {
      const keysWith = async (tags: string | number | null) =>
        keysOf((await tx.in(items.by.tag).page({ where: { tags }, limit: 9, undecodable: 'skip' })).entries)
      tx.delete('r/large')
      tx.increment('r/counter')
      tx.put('r/escaped', '{"tags":["\\u0061",10E-1]}')
      tx.put('r/invalid', '{"tags":["\\x"]}')
      const found = Promise.all([keysWith(1), keysWith('a'), keysWith(null)])
      tx.put('r/later', '{"tags":[1,null]}')
      t.strictSame(await found, ['escaped', 'escaped', 'counter'])
      t.equal(await tx.in(items.by.tag).count({ where: { tags: null } }), 3)
    })
  }
)

collectionTest(t, 'a query belongs to one transaction of its own client', async (t, { db, other }) => {
  const { by } = createCollection(db, 'r/', 'json', options)
  await t.rejects(
    other.transact(tx => tx.in(by.state).count()),
    /its own client/
  )
  await t.rejects((await db.transact(tx => tx.in(by.state))).count(), /the transaction has ended/)
  const unawaited = db.transact(
    tx =>
      void tx
        .in(by.state)
        .count()
        .then(() => tx.put('late', ''))
  )
  t.match(await errorOf(unawaited), { message: /nothing was written/ })
})

for (const reverse of [false, true]) {
  collectionTest(t, `a commit compares what a cursor has revealed (reverse: ${reverse})`, async (t, { db, other }) => {
    const items = createCollection(db, 'r/', 'json', options)
    const plain = other.sub('r/', 'json')
    const [first, third] = reverse ? ['c', 'a'] : ['a', 'c']
    /** Returns for each run whether its page had a cursor. */
    const cursorsWith = async (keys: string[], change: () => Promise<unknown>, deleted = 'none') => {
      await plain.deleteRange({ prefix: '' })
      await Promise.all(keys.map(key => plain.put(key, open.where)))
      const cursors: boolean[] = []
      await db.transact(async tx => {
        tx.in(items).delete(deleted)
        const { cursor } = await tx.in(items.by.state).page({ ...open, limit: 1, reverse })
        if (cursors.push(cursor !== null) === 1) await change()
      })
      return cursors
    }
    t.strictSame(await cursorsWith([first, 'b'], () => plain.delete('b')), [true, false])
    t.strictSame(await cursorsWith([first], () => plain.put('b', open.where)), [false, true])
    t.strictSame(await cursorsWith([first, 'b', third], () => plain.delete(third), 'b'), [true, false])
    t.strictSame(await cursorsWith([first, 'b', third], () => plain.delete(third)), [true])
    t.strictSame(await cursorsWith([first, 'b'], () => plain.put('b', { ...open.where, edit: 1 })), [true])
  })
}
