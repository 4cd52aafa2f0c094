// Every kind of query returns what a scan returns, also inside a transaction and as a live query.

import assert from 'node:assert/strict'
import fc from 'fast-check'
import t from 'tap'
import { createCollection } from '../../lib/collection/collection.ts'
import { runSeed } from '../helpers/seeds.ts'
import { collectionTest } from '../helpers/sim/sim-collections.ts'

const groups = ['a', 'A', 'b"\n', 'none', 1.5e21, -1, true, false, null]
const record = fc.record(
  { group: fc.constantFrom(...groups), rank: fc.integer({ min: -2, max: 2 }), note: fc.constantFrom(...groups) },
  { requiredKeys: ['rank'], noNullPrototype: true }
)
const writes = fc.array(fc.tuple(fc.constantFrom(...'cdefghijkl'.split('')), fc.option(record)), {
  maxLength: 25,
  size: 'max'
})
const relations = { gt: [1], gte: [0, 1], lt: [-1], lte: [-1, 0] }
const cases = fc.record({
  stored: writes,
  pending: writes,
  group: fc.constantFrom('a', 'none', ...groups),
  relation: fc.constantFrom('gt', 'gte', 'lt', 'lte'),
  bound: fc.integer({ min: -2, max: 2 }),
  limit: fc.integer({ min: 1, max: 3 }),
  reverse: fc.boolean()
})
type Case = typeof cases extends fc.Arbitrary<infer Value> ? Value : never

function scan(changes: Case['stored'], { group, relation, bound, reverse }: Case): unknown[] {
  const fold = (value: unknown = 'none'): unknown => (value === 'A' ? 'a' : value)
  const found = [...new Map(changes)]
    .filter(
      ([, value]) =>
        value && fold(value.group) === fold(group) && relations[relation].includes(Math.sign(value.rank - bound))
    )
    .sort(([a, first], [b, second]) => second!.rank - first!.rank || (a < b ? -1 : 1))
  return reverse ? found.toReversed() : found
}

const pairsOf = (entries: readonly { key: string; value: unknown }[]): unknown[] =>
  entries.map(({ key, value }) => [key, value])

collectionTest(t, 'queries equal scans', async (t, world) => {
  let runs = 0
  const property = fc.asyncProperty(cases, async given => {
    const { stored, pending, group, relation, bound, limit, reverse } = given
    const prefix = `t/${runs++}/`
    const items = createCollection(world.db, prefix, 'json', {
      pattern: 't/*/',
      indexes: { group: [{ field: 'group', ignoreCase: true, default: 'none' }, '-rank'] }
    })
    const index = items.by.group
    const filter = { where: { group }, bounds: { rank: { [relation]: bound } } }
    const query = { ...filter, limit, reverse }
    const live = index.live(query)
    const results: { revision: number; entries: { key: string; value: unknown }[] }[] = [(await live.next()).value!]
    const following = (async () => {
      for await (const result of live) results.push(result)
    })()
    const plain = world.other.sub(prefix, 'json')
    for (const [key, value] of stored) await (value ? plain.put(key, value) : plain.delete(key))

    const check = async (view: Pick<typeof index, 'page' | 'count'>, expected: unknown[]): Promise<void> => {
      assert.equal(await view.count(filter), expected.length)
      let page = await view.page(query)
      for (let from = 0; ; from += limit) {
        assert.deepEqual(pairsOf(page.entries), expected.slice(from, from + limit))
        assert.equal(page.cursor === null, from + limit >= expected.length)
        if (page.cursor === null) return
        page = await view.page({ ...query, cursor: page.cursor })
      }
    }
    await check(index, scan(stored, given))
    const after = scan([...stored, ...pending], given)
    await items.transact(async tx => {
      for (const [key, value] of pending) {
        if (value) tx.put(key, value)
        else tx.delete(key)
      }
      await check(tx.in(index), after)
      assert.deepEqual(pairsOf(await tx.in(index).range({ ...filter, reverse })), after)
    })
    assert.deepEqual(pairsOf(await index.range(query).toArray()), after.slice(0, limit))

    await world.sleep(100)
    await live.return!()
    await following
    assert.deepEqual(pairsOf(results.at(-1)!.entries), after.slice(0, limit))
    for (const { revision, entries } of results) {
      const all = pairsOf(await plain.range({ atRevision: revision }).toArray()) as Case['stored']
      assert.deepEqual(pairsOf(entries), scan(all, given).slice(0, limit))
    }
  })
  await fc.assert(property, { numRuns: 40, seed: runSeed })
  t.equal(world.declarations, 1)
})
