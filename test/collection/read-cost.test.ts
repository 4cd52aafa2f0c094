// A read costs what it covers: its work stays the same with ten times the data, and with ten times the history.
//
// Work is counted as the rows and keys that the node visits, so the test needs no clock.
import t from 'tap'
import type { Client } from '../../lib/client/kv-client.ts'
import { allOf, createCollection, oneOf } from '../../lib/collection/collection.ts'
import { DeletedKeys } from '../../lib/state/kv/history/recent-deletions.ts'
import { RangeCursor } from '../../lib/storage/lsm/range-cursor.ts'
import { MemtableKeys } from '../../lib/storage/rows/memtable-keys.ts'
import { RowStore } from '../../lib/storage/rows/row-store.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'
import { collectionTest } from '../helpers/sim/sim-collections.ts'

let visits = 0
for (const [prototype, name] of [
  [RangeCursor.prototype, 'nextOrDeleted'],
  [RowStore.prototype, 'get'],
  [MemtableKeys.prototype, 'take'],
  [DeletedKeys.prototype, 'take']
] as const) {
  const original = Reflect.get(prototype, name) as (...given: unknown[]) => unknown
  Reflect.set(prototype, name, function (this: unknown, ...given: unknown[]) {
    visits++
    return original.apply(this, given)
  })
  t.teardown(() => void Reflect.set(prototype, name, original))
}

const indexes = { indexes: { owner: ['owner', 'at'] }, unique: { code: ['code'] } } as const
const ticketsOf = (db: Client) => createCollection(db, 't/', 'json', indexes)
const mine = { where: { owner: 'me' } }
const ownKeys = Array.from({ length: 20 }, (_, n) => `me-${n}`)

/** Each call covers the 20 records of one owner, or fewer. */
function readsOf(db: Client, at: { readonly atRevision?: number }): Record<string, () => Promise<unknown>> {
  const tickets = ticketsOf(db)
  const { owner, code } = tickets.by
  const own = { prefix: 'me-', ...at }
  return {
    get: () => tickets.get('me-1', at),
    getMany: () => tickets.getMany(ownKeys, at),
    range: () => tickets.range(own).toArray(),
    'range of keys in reverse': () => tickets.range({ ...own, keysOnly: true, reverse: true }).toArray(),
    'range with a limit': () => tickets.range({ limit: 5, ...at }).toArray(),
    page: () => tickets.page({ limit: 5, ...at }),
    count: () => tickets.count(own),
    'plain count': () => db.count({ prefix: 't/me-', ...at }),
    'unique get': () => code.get({ code: 'me-1' }, at),
    'index page': () => owner.page({ ...mine, limit: 5, ...at }),
    'index page in reverse': () => owner.page({ ...mine, limit: 5, reverse: true, ...at }),
    'index range': () => owner.range({ ...mine, ...at }).toArray(),
    'index count': () => owner.count({ ...mine, ...at }),
    'merged page with a total': () =>
      owner.page({ where: { owner: oneOf(['me', 'nobody']) }, limit: 5, total: true, ...at }),
    'page with an offset': () => owner.page({ ...mine, limit: 5, offset: 10, ...at }),
    'filtered page': () => owner.page({ ...mine, filter: { code: 'me-3' }, limit: 5, ...at }),
    sum: () => owner.sum('at', { ...mine, ...at }),
    'groups by fields': () => owner.groups({ ...mine, by: ['at', 'owner'], ...at }),
    groups: () => owner.groups({ ...mine, limit: 5, ...at })
  }
}

function currentReadsOf(db: Client): Record<string, () => Promise<unknown>> {
  const tickets = ticketsOf(db)
  const first = async (values: AsyncIterable<unknown>): Promise<unknown> => {
    for await (const value of values) return value
    return null
  }
  return {
    ...readsOf(db, {}),
    live: () => first(tickets.by.owner.live({ ...mine, limit: 5 })),
    'watch with the current entries': () => first(tickets.watch({ prefix: 'me-', initial: true })),
    'later reads of a transaction': () =>
      db.transact(async tx => {
        await tx.get('first')
        await db.put('unrelated', '')
        await tx.in(tickets).range({ prefix: 'me-' })
        tx.put('total', String(await tx.in(tickets.by.owner).count(mine)))
      })
  }
}

/** Returns the visits of each call, when all records are on disk. Each edit moves the own records within the index. */
async function visitsWith({ others, edits }: { readonly others: number; readonly edits: number }) {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const tickets = ticketsOf(db)
  const save = (keys: readonly string[], owner: string, at: number) =>
    sim.end(Promise.all(keys.map(code => tickets.put(code, { owner, code, at }))))
  await sim.end(Promise.all([tickets.by.owner.count(), tickets.by.code.count()]))
  await save(
    Array.from({ length: others }, (_, n) => `other-${n}`),
    'other',
    0
  )
  for (let edit = 0; edit < edits; edit++) {
    await sim.end(tickets.delete(ownKeys[edit % ownKeys.length]!))
    await save(ownKeys, 'me', edit)
  }
  await sim.rest(20_000)
  const found = new Map<string, number>()
  const measure = async (when: string, reads: Record<string, () => Promise<unknown>>): Promise<void> => {
    for (const [name, read] of Object.entries(reads)) {
      // The first reader passes the deleted keys, and remembers their range for the others.
      await sim.end(read())
      const before = visits
      await sim.end(read())
      found.set(`${name} ${when}`, visits - before)
    }
  }
  await measure('now', currentReadsOf(db))
  const { revision: atRevision } = await sim.end(db.put('unrelated', ''))
  await sim.end(db.put('unrelated', ''))
  await measure('one revision ago', readsOf(db, { atRevision }))
  await save(ownKeys.slice(0, 5), 'me', edits)
  await sim.end(tickets.delete('me-6'))
  await sim.rest(20_000)
  await measure('before a few flushed changes', readsOf(db, { atRevision }))
  await sim.end(db.close())
  return found
}

void t.test('no read visits more with ten times the data or ten times the history', async t => {
  const small = await visitsWith({ others: 50, edits: 20 })
  t.ok(small.get('index count now')! >= ownKeys.length, 'the visits are counted')
  for (const [what, large] of [
    ['data', await visitsWith({ others: 500, edits: 20 })],
    ['history', await visitsWith({ others: 50, edits: 200 })]
  ] as const) {
    for (const [name, usual] of small)
      t.ok(large.get(name)! <= 1.5 * usual + 20, `${name}: ${usual}, and ${large.get(name)} with more ${what}`)
  }
  for (const [name, past] of small) {
    const now = small.get(name.replace('one revision ago', 'now'))!
    t.ok(past <= 2 * now, `${name}: ${past}, and ${now} now`)
  }
})

collectionTest(t, 'a search of the past jumps over the entries of a common word', async (t, { db }) => {
  const notes = createCollection(db, 'n/', 'json', { indexes: { word: ['words[]'] } })
  const keys = Array.from({ length: 600 }, (_, n) => String(1_000 + n))
  await Promise.all(keys.map((key, n) => notes.put(key, { words: n % 200 === 100 ? ['common', 'rare'] : ['common'] })))
  const query = { where: { words: allOf(['common', 'rare']) }, limit: 10 }
  const { entries, revision: atRevision } = await notes.by.word.page(query)
  await Promise.all(keys.filter((_, n) => n % 3 === 0).map(key => notes.delete(key)))
  for (const reverse of [false, true]) {
    const before = visits
    const past = await notes.by.word.page({ ...query, reverse, atRevision })
    t.strictSame(past.entries, reverse ? entries.toReversed() : entries)
    t.ok(entries.length === 3 && visits - before < keys.length / 2, `${visits - before} visits`)
  }
})
