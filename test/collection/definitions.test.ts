// The options of a collection, its patterns and `rewrite`.
import t from 'tap'

import * as v from 'valibot'
import { contentionOf } from '../../lib/client/contention/contention.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { collectionTest, errorOf, keysOf } from '../helpers/sim/sim-collections.ts'

collectionTest(t, 'invalid options are refused before any request', async (t, world) => {
  const { db } = world
  const index = (x: unknown): object => ({ indexes: { x } })
  const mistakes: [object, RegExp][] = [
    [{ index: {} }, /unknown option/],
    [{ indexes: [] }, /indexes must be an object/],
    [{ indexes: { x: ['a'] }, unique: { x: ['b'] } }, /two indexes have the name/],
    [index('a'), /must be an array/],
    [index([]), /1 to 8 fields/],
    [index(['a', '-a']), /two fields/],
    [index(['a[]', 'b[]']), /only one array/],
    ...['', 'a..b', 'a[0]'].map((path): [object, RegExp] => [index([path]), /is not a field/]),
    ...[7, [], [[]], ['a', 1], ['a', ['b']]].map((path): [object, RegExp] => [index([path]), /a field is malformed/]),
    [index([{ field: 'a', ignorecase: true }]), /unknown option/],
    [index([{ field: 'a', ignoreCase: 1 }]), /true or false/],
    [index([{ field: 'a', descending: 1 }]), /true or false/],
    [index([{ field: 'a', default: [] }]), /the default of/],
    [index({ fields: ['a'], where: {} }), /unknown option/],
    [index({ fields: ['a'], only: { b: undefined } }), /each value of/],
    [index({ fields: ['a'], only: { b: [] } }), /at least one value/],
    [index({ fields: ['a'], only: { b: { values: [1], field: 'c' } } }), /unknown option/],
    [index({ fields: ['a'], only: { 'b[]': 1 } }), /cannot reach into an array/],
    [{ pattern: 7 }, /must be a string/],
    [{ pattern: 't/*' }, /a slash must follow/],
    ...['u/*/r/', 't/*/', 't/*/s/'].map((pattern): [object, RegExp] => [{ pattern }, /does not match/])
  ]
  for (const [options, message] of mistakes)
    t.throws(() => createCollection(db, 't/1/r/', 'json', options), { code: 'BAD_REQUEST', message })
  t.throws(() => createCollection(db, 't/1-', 'json', { pattern: 't/*/' }), /does not match/)
  for (const home of ['r/', null, {}]) t.throws(() => createCollection(home as never, 'r/', 'json'), /takes a client/)
  for (const encoding of ['utf8', undefined, {}])
    t.throws(() => createCollection(db, 'r/', encoding as never), /schema or 'json'/)
  createCollection(db, 'r/', 'json', { unique: { x: ['a'] } }).namespace('inner/')
  t.equal(world.declarations, 0)
})

collectionTest(t, 'fields have paths, directions, defaults and conditions', async (t, { db }) => {
  const { by } = createCollection(db, 'r/', 'json', {
    indexes: {
      sku: ['items[].sku', 'address.city'],
      odd: [['-a.b', []], { field: ['n'], descending: true }],
      at: ['at'],
      held: { fields: ['n'], only: { state: { values: ['held'], default: 'held', ignoreCase: true } } },
      exact: { fields: ['n'], only: { state: 'held' } }
    }
  })
  const plain = db.sub('r/', 'json')
  await plain.put('1', { items: [{ sku: 'x' }], address: { city: 'Bern' }, '-a.b': [0], n: 1, at: new Date(5) })
  await plain.put('2', { items: [{ sku: 'x' }], address: { city: 'Aarau' }, '-a.b': [0], n: 2, state: 'HELD' })
  await plain.put('3', { n: 3, state: 'held' })
  await plain.put('4', { n: 4, state: 'over' })
  t.equal(keysOf(await by.sku.range({ where: { 'items.sku': 'x' } }).toArray()), '2,1')
  t.equal(await by.sku.count({ where: { 'items.sku': 'x' }, bounds: { 'address.city': { startsWith: 'B' } } }), 1)
  t.equal(keysOf(await by.odd.range({ where: { '-a.b': -0 } }).toArray()), '2,1')
  t.equal(await by.at.count({ where: { at: new Date(5) } }), 1)
  t.equal(keysOf(await by.held.range().toArray()), '1,2,3')
  t.equal(keysOf(await by.exact.range().toArray()), '3')
})

collectionTest(t, 'a pattern shares an index, and keeps customers apart', async (t, world) => {
  const { db } = world
  const unique = { code: ['code'] } as const
  const first = createCollection(db.namespace('app/'), 't/1/r/', 'json', { pattern: 't/*/r/', unique })
  const second = createCollection(db.namespace('app/t/2/'), 'r/', 'json', { pattern: 'app/t/*/r/', unique })
  await Promise.all([first.put('a', { code: 1 }), second.put('b', { code: 1 }), db.put('app/t/1/s/c', 'no record')])
  t.match([await first.by.code.get({ code: 1 }), await second.by.code.get({ code: 1 })], [{ key: 'a' }, { key: 'b' }])
  t.equal(world.declarations, 1)
  const all = createCollection(db, 'app/t/', 'json', { pattern: 'app/t/*/r/', indexes: unique })
  t.equal(keysOf(await all.by.code.range().toArray()), '1/r/a,2/r/b')
  t.strictSame(await all.rewrite(), { checked: 2, rewritten: 0 })
})

collectionTest(t, 'the prefix may end between two stars of its pattern', async (t, { db }) => {
  const records = createCollection(db, 't/1/', 'json', { pattern: 't/*/r-*/', indexes: { code: ['code'] } })
  await Promise.all(['r-a/x', 's-a/x'].map(key => records.put(key, { code: 1 })))
  t.equal(keysOf(await records.by.code.range().toArray()), 'r-a/x')
})

const Doubled = v.pipe(
  v.object({ n: v.number() }),
  v.transform(({ n }) => ({ n, twice: 2 * n }))
)

collectionTest(t, 'rewrite stores only what differs, and keeps leases and unknown fields', async (t, { db }) => {
  const plain = db.sub('r/', 'json')
  await Promise.all(Array.from({ length: 120 }, (_, n) => plain.put(`${n}`, { twice: 2 * n, n })))
  const { leaseId } = await plain.put('old', { n: 500, newer: true }, { ttl: '1h' })
  await plain.put(Uint8Array.of(0xfe), { n: 500 })
  await plain.put('bad', 'text')
  await plain.lock('no record')
  const items = createCollection(db, 'r/', Doubled, { indexes: { twice: ['twice'] } })
  t.strictSame(await items.rewrite({ undecodable: 'skip' }), { checked: 123, rewritten: 2, undecodable: ['bad'] })
  t.match(await plain.get('old'), { value: { twice: 1000, newer: true }, leaseId })
  t.equal(await items.by.twice.count({ where: { twice: 1000 } }), 2)
  await t.rejects(items.rewrite(), /bad.* cannot be decoded/)
  await t.rejects(items.rewrite({ limit: 1 } as never), /unknown option/)
})

collectionTest(t, 'rewrite works with a schema that does not accept its own output', async (t, { db }) => {
  const Event = v.object({ at: v.pipe(v.string(), v.toDate()) })
  const events = createCollection(db, 'r/', Event)
  await db.put('r/a', '{"at":"2030-01-01T02:00:00+02:00"}')
  t.strictSame(await events.rewrite(), { checked: 1, rewritten: 1 })
  t.equal((await db.get('r/a'))?.value, '{"at":"2030-01-01T00:00:00.000Z"}')
  t.strictSame(await events.rewrite(), { checked: 1, rewritten: 0 })
})

collectionTest(t, 'rewrite loses no concurrent write, and reports a refusal', async (t, { db }) => {
  const plain = db.sub('r/', 'json')
  await Promise.all([plain.put('a', { n: 1 }), plain.put('b', { n: 2 })])
  let racing: Promise<unknown> | undefined
  const Raced = v.pipe(
    Doubled,
    v.check(() => Boolean((racing ??= Promise.all([plain.put('a', { n: 7 }), plain.delete('b')]))))
  )
  const items = createCollection(db, 'r/', Raced, { unique: { twice: ['twice'] } })
  t.strictSame(await items.rewrite(), { checked: 2, rewritten: 1 })
  t.match(await plain.getMany(['a', 'b']), [{ value: { twice: 14 } }, null])
  t.ok(contentionOf(db.internals.session).isIdle)
  await plain.put('c', { n: 7 })
  t.match(await errorOf(items.rewrite()), { reason: 'not-unique' })
})
