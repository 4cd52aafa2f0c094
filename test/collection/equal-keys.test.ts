// Collections of one client with equal keys, index names and values each follow a model of their own.
import assert from 'node:assert/strict'
import t from 'tap'
import { Random } from '../../lib/base/random.ts'
import type { Client } from '../../lib/client/kv-client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { runSeed } from '../helpers/seeds.ts'
import { collectionTest, errorOf } from '../helpers/sim/sim-collections.ts'

const fields = ['code', 'code2'] as const
type Field = (typeof fields)[number]
type Records = Map<string, Record<Field, number>>

const pairsOf = (entries: readonly { key: string; value: unknown }[]): unknown[] =>
  entries.map(({ key, value }) => [key, value])

function sortedBy(field: Field, records: Records): unknown[] {
  return [...records].sort(([key, one], [otherKey, other]) => one[field] - other[field] || (key < otherKey ? -1 : 1))
}

function hasDuplicate(records: Records): boolean {
  return fields.some(field => new Set(Array.from(records.values(), record => record[field])).size < records.size)
}

/** Opens a collection, with a live query for each of its indexes. */
function open(db: Client, prefix: string) {
  const items = createCollection(db, prefix, 'json', {
    pattern: `${prefix[0]}/*/`,
    unique: { code: ['code'], code2: ['code2'] }
  })
  const shown: Record<Field, unknown[]> = { code: [], code2: [] }
  const queries = fields.map(field => items.by[field].live({ limit: 10 }))
  const following = fields.map(async (field, at) => {
    for await (const { entries } of queries[at]!) shown[field] = pairsOf(entries)
  })
  return { items, shown, close: () => Promise.all([...queries.map(query => query.return!()), ...following]) }
}

collectionTest(
  t,
  `queries and unique indexes concern only their collection, with seed ${runSeed}`,
  async (t, world) => {
    const random = new Random(runSeed, 'equal keys')
    // The first two share their indexes, and the third has equal ones.
    const collections = ['t/1/', 't/11/', 'u/1/'].map(prefix => open(world.db, prefix))
    let committed = collections.map((): Records => new Map())
    const outcomes = new Set<string>()
    const drawWrites = () => {
      const key = `${random.below(3)}`
      const value = random.chance(0.25) ? null : { code: random.below(6), code2: random.below(6) }
      return [...collections.keys()].filter(() => random.chance(0.6)).map(at => ({ at, key, value }))
    }
    for (let step = 0; step < 80; step++) {
      const writes = [...drawWrites(), ...drawWrites()]
      const ending = ['throw', 'abort'][step % 10] ?? 'commit'
      const pending = committed.map(records => new Map(records))
      const controller = new AbortController()
      const transaction = world.db.transact(
        async tx => {
          for (const { at, key, value } of writes) {
            const items = tx.in(collections[at]!.items)
            if (value === null) for (const records of [items, pending[at]!]) records.delete(key)
            else {
              items.put(key, value)
              pending[at]!.set(key, value)
            }
          }
          const field = fields[random.below(2)]!
          const found = await Promise.all(
            collections.map(({ items }) => (field === 'code' ? tx.in(items.by.code) : tx.in(items.by.code2)).range())
          )
          assert.deepEqual(
            found.map(pairsOf),
            pending.map(records => sortedBy(field, records))
          )
          if (ending === 'throw') throw new Error(ending)
          if (ending === 'abort') controller.abort(new Error(ending))
        },
        { signal: controller.signal }
      )
      const error = await errorOf(transaction)
      const outcome = error === null ? 'commit' : (error.reason ?? error.message)
      assert.equal(outcome, ending === 'commit' && pending.some(hasDuplicate) ? 'not-unique' : ending)
      outcomes.add(outcome)
      if (error === null) committed = pending
      await world.sleep(100)
      for (const [at, { shown }] of collections.entries())
        for (const field of fields) assert.deepEqual(shown[field], sortedBy(field, committed[at]!))
    }
    for (const { close } of collections) await close()
    t.strictSame([...outcomes].sort(), ['abort', 'commit', 'not-unique', 'throw'])
  }
)
