// What queries refuse, how they wait, and how they read large results.

import { getEventListeners } from 'node:events'
import { mock } from 'node:test'
import t from 'tap'
import { createCollection, jsonOf } from '../../lib/collection/collection.ts'
import { collectionTest, errorOf, keysOf } from '../helpers/sim/sim-collections.ts'

const options = { indexes: { state: ['state', 'n'] }, unique: { code: ['shop', 'code'] } } as const

collectionTest(t, 'no value from a request body widens a query', async (t, world) => {
  const { by } = createCollection(world.db, 'r/', 'json', options)
  const values = [undefined, { gt: '' }, ['a'], Number.NaN, '\ud800', new Date(Number.NaN), new Uint8Array(1), 1n]
  const queries = [
    ...values.flatMap(state => [{ where: { state } }, { bounds: { state: { gt: state } } }]),
    ...[null, 'a', [], new Map([['state', 'a']])].flatMap(given => [
      { where: given },
      { bounds: given },
      { bounds: { state: given } }
    ]),
    { bounds: { state: { ne: 1 } } },
    { bounds: { n: { gt: 1 } } },
    { where: { state: 1, n: 1 }, bounds: { n: { gt: 1 } } },
    { where: { state: 1, n: 1, other: 1 } },
    { state: 'a' },
    { limit: 0 },
    { signal: 'a' }
  ] as never[]
  for (const query of queries) {
    const page = Object.assign({ limit: 1 }, query)
    const calls = [
      by.state.count(query),
      by.state.page(page),
      by.state.range(query).next(),
      by.state.live(query).next(),
      world.db.transact(tx => tx.in(by.state).count(query)),
      world.db.transact(tx => tx.in(by.state).range(query)),
      world.db.transact(tx => tx.in(by.state).page(page))
    ]
    t.same(
      (await Promise.all(calls.map(errorOf))).filter(error => error?.code !== 'BAD_REQUEST'),
      []
    )
  }
  await t.rejects(by.state.count({ where: { n: 1 } } as never), /cannot skip/)
  await t.rejects(by.state.count({ where: { state: { gt: 1 } } } as never), /ranges belong in `bounds`/)
  await t.rejects(by.state.count({ bounds: { state: { gt: undefined } } } as never), /is undefined; leave out a bound/)
  const unawaited = Promise.resolve({ where: { state: 'a' } }) as never
  await t.rejects(by.state.count(unawaited), /must be a plain object/)
  await t.rejects(by.state.page({} as never), /limit must be/)
  await t.rejects(by.state.page({ limit: 1, cursor: '?' }), /cursor is malformed/)
  for (const given of [undefined, 'a', { shop: 1 }, { shop: 1, code: null }])
    await t.rejects(by.code.get(given as never), /for each field/)
  await t.rejects(by.code.get('a' as never), /write `get\(\{ 'shop': value, 'code': value \}\)`/)
  await t.rejects(by.code.get({ shop: 1, code: 1 }, { limit: 1 } as never), /unknown option/)
  await t.rejects((by.state as unknown as typeof by.code).get({ shop: 1, code: 1 }), /needs a unique index/)
  t.same(world.queries, [])
})

collectionTest(t, 'the reason tells the input of a visitor from a mistake of the program', async (t, { db }) => {
  const items = createCollection(db, 'r/', 'json', options)
  const { by } = items
  for (const key of 'ab') await items.put(key, { state: 'x'.repeat(600) })
  const foreign = (await by.code.page({ limit: 1 })).cursor
  for (const cursor of ['?', 'abcd', 'a'.repeat(20_000), ['a'] as never, foreign])
    await t.rejects(by.state.page({ limit: 1, cursor }), { name: 'StrettoError', reason: 'bad-cursor' })
  await t.rejects(items.page({ limit: 1, cursor: '?' }), { code: 'BAD_REQUEST', reason: 'bad-cursor' })
  await t.rejects(items.page({ limit: 1, cursor: 'a'.repeat(20_000) }), { code: 'TOO_LARGE', reason: 'bad-cursor' })
  const badValue = { code: 'BAD_REQUEST', reason: 'bad-value' }
  for (const value of [undefined, {}, [], Number.NaN, '\ud800'] as never[]) {
    await t.rejects(by.state.count({ where: { state: value } }), badValue)
    await t.rejects(by.state.count({ bounds: { state: { gt: value } } }), badValue)
  }
  for (const startsWith of ['é'.repeat(256), 5, null] as never[])
    await t.rejects(by.state.count({ bounds: { state: { startsWith } } }), badValue)
  await t.rejects(by.code.get({ shop: 1, code: null as never }), badValue)
  t.equal(await by.state.count({ bounds: { state: { startsWith: 'x'.repeat(511) } } }), 2)
  t.equal((await errorOf(by.code.get({ shop: 1 } as never)))!.reason, undefined)
})

collectionTest(t, 'each limit of entries has its reason', async (t, { db }) => {
  const items = createCollection(db, 'r/', jsonOf<{ tags: number[] }>(), { indexes: { tag: ['tags[]'] } })
  const tagged = (length: number) => ({ tags: Array.from({ length }, (_, at) => at) })
  await items.by.tag.count({ where: { tags: 0 } })
  await t.rejects(items.put('a', tagged(257)), { code: 'TOO_LARGE', reason: 'oversized-record', fields: undefined })
  const many = items.transact(tx => {
    for (let at = 0; at < 300; at++) tx.put(`${at}`.padEnd(1_000), tagged(60))
  })
  await t.rejects(many, { code: 'TOO_LARGE', reason: 'too-many-entries' })
})

collectionTest(t, 'older duplicates and undecodable records fail only the queries that meet them', async (t, world) => {
  const { db, other } = world
  const { revision: early } = await other.put('r/bad', 'no JSON')
  for (const key of 'ab') await other.put(`r/${key}`, '{"shop":1,"code":1,"state":1}')
  const { by } = createCollection(db, 'r/', 'json', options)
  await t.rejects(by.code.get({ shop: 1, code: 1 }), {
    code: 'BAD_REQUEST',
    reason: 'not-unique',
    fields: ['shop', 'code'],
    message: /^.a. and .b. have/
  })
  t.equal(await by.code.get({ shop: 1, code: 2 }), null)
  for (const call of [() => by.state.page({ limit: 5 }), () => by.state.range().next(), () => by.state.live().next()])
    await t.rejects<unknown>(call(), { code: 'BAD_REQUEST', message: /bad.* cannot be decoded/ })
  const skipping = { limit: 2, undecodable: 'skip' } as const
  const range = by.state.range(skipping)
  const page = await by.state.page(skipping)
  const live = by.state.live(skipping)
  const results = [page, (await live.next()).value!, { entries: await range.toArray(), undecodable: range.undecodable }]
  // An open live query would answer the deletion below with a query, which would be counted too.
  await live.return!()
  for (const { entries, undecodable } of results) t.strictSame([keysOf(entries), undecodable], ['a', ['bad']])
  await t.rejects(by.code.page({ limit: 1, cursor: page.cursor }), /does not belong to this index/)
  await t.rejects(by.state.count({ atRevision: early }), { code: 'COMPACTED', message: /complete only from revision/ })
  await other.delete('r/a')
  world.queries.length = 0
  t.equal(await by.state.count({ atRevision: page.revision, consistency: 'stale' }), 3)
  t.equal(world.queries.length, 1)
  await t.rejects(by.state.count({ minRevision: 1_000, timeout: 100 }), /waiting for revision 1000/)
  world.pretend({ kind: 'result', revision: 999, count: 0, cursor: null, observation: new Uint8Array(0), entries: [] })
  await by.state.count()
  t.equal(db.internals.session.context.seenRevision, 999)
})

collectionTest(t, 'a query waits for a build, and its error shows the progress', async (t, world) => {
  const { by } = createCollection(world.db, 'r/', 'json', options)
  world.pretend({ kind: 'building', visitedKeys: 1234 })
  await t.rejects(by.state.count({ timeout: '2s' }), {
    code: 'TIMED_OUT',
    fate: 'not-applied',
    message: /visited 1234 keys/
  })
  t.ok(world.queries.length > 30 && world.queries.length < 38, `${world.queries.length} queries`)
  const range = by.state.range()
  const next = range.next()
  await world.sleep(100)
  await range.return!()
  t.match(await next, { done: true })
  t.ok(world.db.internals.session.isIdle)
  const waiting = errorOf(by.state.count())
  await world.sleep(100)
  await world.db.close()
  t.match(await waiting, { code: 'STOPPED' })
})

collectionTest(t, 'a range reads in parts, all at one revision', async (t, world) => {
  const items = createCollection(world.db, 'r/', 'json', { indexes: { n: ['n'] } })
  await Promise.all(Array.from({ length: 1_005 }, (_, n) => items.put(`${n}`, { n })))
  const stop = new AbortController()
  const { revision } = await items.by.n.page({ limit: 1 })
  const { signal } = stop
  const ranges = [{ limit: 1_003, signal }, {}, { atRevision: revision }, { signal }, {}].map(each =>
    items.by.n.range(each)
  )
  t.equal(ranges[0]!.revision, null)
  world.queries.length = 0
  for (const range of ranges) await Promise.all([range.next(), range.next()])
  t.equal(world.queries.length, ranges.length)
  await items.delete('1001')
  t.equal(keysOf((await ranges[0]!.toArray()).slice(997)), '999,1000,1001,1002')
  t.equal(ranges[0]!.revision, revision)
  await world.compact()
  await t.rejects(ranges[1]!.toArray(), { code: 'UNAVAILABLE', fate: 'not-applied', message: /start the query again/ })
  await t.rejects(ranges[2]!.toArray(), { code: 'COMPACTED' })
  stop.abort(new Error('enough'))
  await t.rejects(ranges[3]!.next(), /enough/)
  t.same(getEventListeners(signal, 'abort'), [])
  await world.db.close()
  await t.rejects(ranges[4]!.toArray(), { code: 'STOPPED' })
})

collectionTest(t, 'a page and a live query continue an answer that has ended early', async (t, world) => {
  const items = createCollection(world.db, 'r/', 'json', { indexes: { n: ['n'] } })
  for (let n = 0; n < 7; n++) await items.put(`${n}`, { n, text: 'x'.repeat(n < 5 ? 850_000 : 0) })
  await items.by.n.count()
  world.answerWith = answer => items.delete('5').then(() => answer)
  const { entries, cursor } = await items.by.n.page({ limit: 6 })
  world.answerWith = null
  t.equal(keysOf(entries), '0,1,2,3,4,5')
  t.equal(keysOf((await items.by.n.page({ limit: 6, cursor })).entries), '6')
  const live = items.by.n.live()
  await live.next()
  await world.sleep(50)
  const next = live.next()
  await items.transact(tx => [0, 6].map(n => tx.put(`${n}`, { n })))
  t.strictSame(
    (await next).value!.entries.map(({ version }) => version),
    [2, 1, 1, 1, 1, 2]
  )
})

collectionTest(t, 'only a client with its own replica continues a range without the leader', async (t, { db }) => {
  const items = createCollection(db, 'r/', 'json', { indexes: { n: ['n'] } })
  await Promise.all(Array.from({ length: 1_001 }, (_, n) => items.put(`${n}`, { n })))
  const { revision } = await items.by.n.page({ limit: 1 })
  const { session } = db.internals
  const reads = mock.method(session, 'sendRead')
  await items.by.n.range().toArray()
  Object.defineProperty(session, 'locallyReadRevision', { value: revision })
  await items.by.n.range().toArray()
  await items.by.n.range({ consistency: 'stale' }).toArray()
  t.strictSame(
    reads.mock.calls.map(call => call.arguments[1].consistency),
    ['linearizable', 'linearizable', 'linearizable', 'session', 'stale', 'stale']
  )
})
