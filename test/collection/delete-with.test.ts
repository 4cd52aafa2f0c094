// `deleteWith` at its limits, with bad input, and beside a second writer at chosen moments.
import t from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import type { Client } from '../../lib/client/kv-client.ts'
import {
  createCollection,
  type DeleteWithOptions,
  type Matching,
  type MatchingOptions,
  oneOf
} from '../../lib/collection/collection.ts'
import { collectionTest, errorOf, keysOf } from '../helpers/sim/sim-collections.ts'

const inSteps = { atomic: false }
const named = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => prefix + (1_000 + at))

/** A tree in one collection, in which a node can have several parents. Only capital keys have dependants. */
async function treeOf(db: Client) {
  const nodes = createCollection(db, 'n/', 'json', { indexes: { parent: ['parents[]'] } })
  await nodes.ready()
  const add = (keys: readonly string[], ...parents: string[]) =>
    Promise.all(keys.map(key => nodes.put(key, { parents })))
  const below = (parents: string, onDelete?: MatchingOptions['onDelete']): Matching[] =>
    /^[A-Z]/.test(parents)
      ? [nodes.by.parent.matching({ parents }, { dependants: ({ key }) => below(key, onDelete), onDelete })]
      : []
  const remove = (options: DeleteWithOptions = {}) => nodes.deleteWith('R', below('R', options.onDelete), options)
  const keys = async (): Promise<string> => keysOf(await nodes.range().toArray())
  await add(['R'])
  return { nodes, add, below, remove, keys }
}

collectionTest(t, 'no value from a request body widens a deletion', async (t, { db, other }) => {
  const foreign = await treeOf(other)
  const { nodes, add, remove, keys } = await treeOf(db)
  const { parent } = nodes.by
  await add(['a'], 'R')
  for (const parents of [null, undefined, ['R'], {}, { gte: '' }, oneOf(['R'])] as never[])
    t.throws(() => parent.matching({ parents }), { code: 'BAD_REQUEST', reason: 'bad-value' })
  for (const where of [{}, null, undefined, [], 'R', { other: 1 }] as never[])
    t.throws(() => parent.matching(where), { code: 'BAD_REQUEST' })
  for (const options of [{ dependants: [] }, { onDelete: 'restrict' }, { dependents: () => [] }] as never[])
    t.throws(() => parent.matching({ parents: 'R' }, options), { code: 'BAD_REQUEST' })
  const partial = createCollection(db, 'n/', 'json', { indexes: { a: { fields: ['a'], only: { b: [1] } } } })
  t.throws(() => partial.by.a.matching({ a: 1 }), /would miss dependants/)
  const forgetful = parent.matching({ parents: 'R' }, { dependants: (() => {}) as never })
  for (const dependants of [undefined, [{ where: {} }], new Array(1), [forgetful], foreign.below('R')] as never[])
    await t.rejects(nodes.deleteWith('R', dependants), { code: 'BAD_REQUEST' })
  for (const options of [{ createRevision: null }, { createRevision: 0 }, { atomic: 'no' }, { onDelete: 1 }] as never[])
    await t.rejects(nodes.deleteWith('R', [], options), { code: 'BAD_REQUEST' })
  t.equal(await keys(), 'R,a')
  const where = { parents: 'nobody' }
  const fixed = parent.matching(where)
  where.parents = 'R'
  t.equal((await nodes.deleteWith('R', [fixed])).deleted, 1)
  t.strictSame([await remove(), await keys()], [{ deleted: 0, revisions: [] }, 'a'], 'a missing record deletes nothing')
})

collectionTest(t, 'each record goes once and after its dependants, and a cycle is refused', async (t, { db }) => {
  const { nodes, add, remove, keys } = await treeOf(db)
  await Promise.all([add(['A', 'B'], 'R'), add(['C'], 'A', 'B', 'D'), add(['D'], 'C'), add(['kept'], 'X')])
  await t.rejects(remove(), { code: 'BAD_REQUEST', message: /'n\/C' depends on itself/ })
  await add(['C'], 'A', 'B')
  await nodes.put(Uint8Array.of(0x65, 0xff), { parents: ['D'] })
  let order = ''
  const result = await remove({ onDelete: (_, { key }) => (order += key[0]) })
  const { revision } = await nodes.page({ limit: 1 })
  t.strictSame([result, order, await keys()], [{ deleted: 6, revisions: [revision] }, 'eDCABR', 'kept'])
})

collectionTest(t, 'siblings share their round trips', async (t, world) => {
  const { add, remove } = await treeOf(world.db)
  await Promise.all(named('A', 100).flatMap(key => [add([key], 'R'), add([`a${key}`], key)]))
  const moments = new Set<number>()
  world.queries.push = () => moments.add(world.sim.now).size
  t.equal((await remove()).deleted, 201)
  t.ok(moments.size > 0 && moments.size < 10, `${moments.size} round trips`)
})

collectionTest(t, '`onDelete` sees earlier changes, and cannot leave an orphan', async (t, { db }) => {
  const { nodes, add, remove, keys } = await treeOf(db)
  await add(['a', 'b'], 'R')
  await t.rejects(remove({ onDelete: tx => tx.in(nodes).put('new', { parents: ['R'] }) }), {
    code: 'BAD_REQUEST',
    message: /stored 'new', which depends on the deleted 'n\/R'/
  })
  const seen: unknown[] = []
  await remove({
    onDelete: (tx, { value }) => {
      seen.push(value)
      tx.in(nodes).delete('b')
      tx.in(nodes).put('R', 'edited')
      tx.in(nodes).put('note', { about: 'R' })
    }
  })
  t.strictSame([seen, await keys()], [[{ parents: ['R'] }, 'edited'], 'note'])
})

collectionTest(t, 'a record that `onDelete` takes from its parent is not deleted', async (t, { db }) => {
  const { nodes, add, remove, keys } = await treeOf(db)
  await add(['a', 'b'], 'R')
  const editAt = (moment: string, parents: string[] | null): DeleteWithOptions => ({
    onDelete: (tx, { key }) => key === moment && tx.in(nodes).put('b', { parents, former: 'R' })
  })
  for (const options of [editAt('a', ['X']), editAt('b', null), editAt('b', [])])
    await t.rejects(remove(options), { code: 'BAD_REQUEST', message: /changed the reference of 'n\/b'/ })
  t.equal(await keys(), 'R,a,b')
  t.equal((await remove(editAt('a', ['X', 'R']))).deleted, 3)
})

collectionTest(t, 'a reference that `onDelete` edits is compared as in the index', async (t, { db }) => {
  const rows = createCollection(db, 'r/', 'json', {
    indexes: { room: [{ field: 'room', ignoreCase: true, default: 'hall' }, { field: 'day', type: 'date' }, 'seat'] }
  })
  await Promise.all([rows.put('show', {}), rows.put('ticket', { room: 'Hall', day: '2030-01-07', seat: 1 })])
  const where = { room: 'HALL', day: new Date('2030-01-07') }
  const removeAfter = (day: string) =>
    rows.deleteWith('show', [rows.by.room.matching(where, { onDelete: tx => tx.in(rows).put('ticket', { day }) })])
  await t.rejects(removeAfter('2030-01-08'), /changed the reference/)
  t.equal((await removeAfter('2030-01-07T01:00:00+01:00')).deleted, 2)
})

collectionTest(t, 'a late dependant is deleted too, but nothing of the next owner', async (t, { db, other }) => {
  const [own, rival] = [await treeOf(db), await treeOf(other)]
  let late: unknown
  await own.remove({ onDelete: () => (late ??= rival.add(['late'], 'R')) })
  t.equal(await own.keys(), '')
  const [created] = await own.add(['R'])
  const replace = () => rival.remove().then(() => Promise.all([rival.add(['R']), rival.add(['new'], 'R')]))
  let replaced: unknown
  t.equal((await own.remove({ onDelete: () => (replaced ??= replace()) })).deleted, 0)
  t.equal((await own.remove({ createRevision: created!.revision })).deleted, 0)
  t.equal(await own.keys(), 'R,new')
})

collectionTest(t, 'an error after the first step never claims that nothing is applied', async (t, { db }) => {
  const { nodes, add, remove } = await treeOf(db)
  await add(named('a', 1_500), 'R')
  const at = (wanted: string, fail: () => void): DeleteWithOptions => ({
    ...inSteps,
    onDelete: (_, { key }) => key === wanted && fail()
  })
  const refuse = (): never => {
    throw new StrettoError('CONDITION_FAILED', 'restricted')
  }
  t.match(await errorOf(remove(at('a1499', refuse))), { code: 'CONDITION_FAILED', fate: 'not-applied' })
  t.match(await errorOf(remove(at('a1500', refuse))), { fate: 'unknown', message: /500 records are deleted/ })
  const abort = new AbortController()
  t.match(await errorOf(remove({ ...at('a2000', () => abort.abort()), signal: abort.signal })), { fate: 'unknown' })
  const { deleted, revisions } = await remove(inSteps)
  t.strictSame([deleted, revisions.length, await nodes.count()], [501, 2, 0])
})

collectionTest(t, 'steps shrink until they fit, down to a single record', async (t, { db }) => {
  const { add, remove, keys } = await treeOf(db)
  await Promise.all([add(['A'], 'R'), add(['b', 'c'], 'A')])
  const large = 'x'.repeat(900_000)
  const onDelete: MatchingOptions['onDelete'] = (tx, { key }) => tx.in(db).put(key, key === 'R' ? large + large : large)
  await t.rejects(remove({ onDelete }), { code: 'TOO_LARGE', fate: 'not-applied', message: /`atomic: false`/ })
  await t.rejects(remove({ onDelete, ...inSteps }), { code: 'TOO_LARGE', fate: 'unknown', message: /3 records/ })
  t.equal(await keys(), 'R')
})
