// Lists, sums and groups with all their options equal a scan: now, in the past, in transactions and as live queries.
import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import t from 'tap'
import { Random } from '../../lib/base/random.ts'
import type { Entry } from '../../lib/client/results.ts'
import type { Transaction } from '../../lib/client/txn/optimistic-txn.ts'
import { type CollectionIndex, createCollection, type IndexTransaction } from '../../lib/collection/collection.ts'
import { runSeed } from '../helpers/seeds.ts'
import { collectionTest, type SimCollections } from '../helpers/sim/sim-collections.ts'
import { reportCases } from '../tools/runner/property-cases.ts'
import { drawPost, indexes, type Match, ModelQuery, type Post, type Posts, pick, several, sumOf } from './list-model.ts'

type Change = readonly [key: string, post: Post | null]
type View = Pick<IndexTransaction<unknown>, 'page' | 'count' | 'sum' | 'groups'>

const found = (entries: readonly Entry<unknown>[]): unknown[] => entries.map(({ key, value }) => [key, value])
const scanned = (matches: readonly Match[]): unknown[] => matches.map(({ key, post }) => [key, post])

function applied(posts: Posts, changes: readonly Change[]): Posts {
  return new Map([...new Map([...posts, ...changes])].filter((pair): pair is [string, Post] => pair[1] !== null))
}

/** One call with random options, and its result by a scan. */
interface Call {
  readonly query: ModelQuery
  readonly options: object
  ask(view: View, more?: object): Promise<unknown>
  expect(posts: Posts): unknown
}

function drawCall(random: Random, kind = pick(random, ['page', 'page', 'page', 'count', 'sum', 'groups', 'by'])): Call {
  const query = new ModelQuery(random, kind === 'groups')
  const { selection, reverse, hasAmount } = query
  const limit = 1 + random.below(5)
  if (kind === 'groups' || kind === 'by') {
    const orderBy = pick(random, [undefined, 'count', hasAmount ? 'sum' : undefined] as const)
    const options = { ...selection, reverse, limit, orderBy, sum: hasAmount ? 'amount' : undefined }
    if (kind === 'by') {
      const withBy = { ...options, by: query.drawFields(random), limit: pick(random, [limit, undefined]) }
      const expect = (posts: Posts): unknown => query.groups(posts, orderBy, withBy.by).slice(0, withBy.limit)
      return { query, options: withBy, ask: (view, more) => view.groups({ ...withBy, ...more }), expect }
    }
    const expect = (posts: Posts): unknown => query.groups(posts, orderBy).slice(0, limit)
    return { query, options, ask: (view, more) => view.groups({ ...options, ...more }), expect }
  }
  if (kind === 'sum' && hasAmount) {
    const expect = (posts: Posts): unknown => sumOf(query.scan(posts))
    return { query, options: selection, ask: (view, more) => view.sum('amount', { ...selection, ...more }), expect }
  }
  if (kind !== 'page') {
    const expect = (posts: Posts): unknown => query.scan(posts).length
    return { query, options: selection, ask: (view, more) => view.count({ ...selection, ...more }), expect }
  }
  const [offset, upTo] = [pick(random, [0, 0, 1, 4]), pick(random, [0, 0, 2, 7, 1_000])]
  const options = { ...selection, reverse, limit, offset, total: upTo === 1_000 || (upTo > 0 && { upTo }) }
  const ask: Call['ask'] = async (view, more) => {
    const { entries, cursor, total = 0 } = await view.page({ ...options, ...more })
    return [found(entries), cursor !== null, total]
  }
  const expect = (posts: Posts): unknown => {
    const all = query.scan(posts)
    return [scanned(all.slice(offset, offset + limit)), all.length > offset + limit, Math.min(upTo, all.length)]
  }
  return { query, options, ask, expect }
}

function assertSame(actual: unknown, expected: unknown, { index }: ModelQuery, options: object): void {
  try {
    assert.deepEqual(actual, expected)
  } catch (cause) {
    const query = `${index} ${inspect(options, { depth: 4, maxStringLength: 30 })}`
    throw new Error(`TEST_SEED=${runSeed} ${query}\n${String(cause)}`, { cause })
  }
}

async function begin(world: SimCollections, name: string) {
  const random = new Random(runSeed, name)
  const collection = createCollection(world.db, 'p/', 'json', { indexes })
  const plain = world.other.sub('p/', 'json')
  const state = { posts: new Map() as Posts, revision: 0 }
  /** Half of the changes edit only a field that no index has. */
  const drawChange = (key = `k${random.below(60)}`): Change => {
    const post = state.posts.get(key)
    if (post !== undefined && random.chance(0.5)) return [key, { ...post, likes: random.below(3) }]
    return [key, random.chance(0.2) ? null : drawPost(random)]
  }
  const stage = (tx: Pick<Transaction<unknown>, 'put' | 'delete'>, changes: readonly Change[]): void => {
    for (const [key, post] of changes) {
      if (post === null) tx.delete(key)
      else tx.put(key, post)
    }
  }
  const write = async (changes: readonly Change[]): Promise<void> => {
    await plain.transact(tx => stage(tx, changes))
    state.posts = applied(state.posts, changes)
    state.revision = (await plain.page({ limit: 1 })).revision
  }
  await collection.ready()
  await write(several(100, drawChange))
  const indexOf = ({ index }: ModelQuery): CollectionIndex<unknown> => collection.by[index]!
  return { random, collection, state, drawChange, stage, write, indexOf }
}

collectionTest(t, 'each call equals a scan at its revision', async (t, world) => {
  const { random, state, drawChange, write, indexOf } = await begin(world, 'calls')
  const states = [{ ...state }]
  for (let round = 0; round < 400; round++) {
    if (round % 10 === 0) await write(several(3, drawChange)).then(() => states.push({ ...state }))
    // The pause lets the node write its changes to disk.
    if (round === 150) await world.sleep(10_000)
    const { posts, revision } = random.chance(0.5) ? state : pick(random, states)
    const { query, options, ask, expect } = drawCall(random)
    assertSame(await ask(indexOf(query), { atRevision: revision }), expect(posts), query, options)
  }
  t.pass('no call differs')
  reportCases(t, 400)
})

collectionTest(t, 'cursors lead through all records and groups, in both directions', async (t, world) => {
  const { random, state, indexOf } = await begin(world, 'cursors')
  for (let round = 0; round < 60; round++) {
    const query = new ModelQuery(random, false)
    const index = indexOf(query)
    const all = scanned(query.scan(state.posts))
    const list = { ...query.selection, reverse: query.reverse }
    assertSame(found(await index.range(list).toArray()), all, query, list)
    const mode = random.chance(0.5) ? { partial: true, maxExamined: 4 + random.below(6) } : { total: true }
    const options = { ...list, limit: 2 + (all.length >> 2), ...mode }
    const pages = [await index.page(options)]
    while (pages.at(-1)!.cursor !== null) pages.push(await index.page({ ...options, cursor: pages.at(-1)!.cursor }))
    assertSame(found(pages.flatMap(({ entries }) => entries)), all, query, options)
    // An offset beyond the end leads back to the last page.
    const back = [await index.page({ ...list, limit: 1, offset: all.length + random.below(2) })]
    while (back[0]!.previous !== undefined) back.unshift(await index.page({ ...options, before: back[0]!.previous }))
    assertSame(found(back.flatMap(({ entries }) => entries)), all, query, options)
    if (mode.total)
      for (const { total } of [...pages, ...back.slice(0, -1)]) assertSame(total, all.length, query, options)

    const grouped = new ModelQuery(random, true)
    const grouping = {
      ...grouped.selection,
      reverse: grouped.reverse,
      limit: 2,
      ...(grouped.hasAmount && { sum: 'amount' })
    }
    const groups = await indexOf(grouped).groups(grouping)
    for (let known = 0; known < groups.length; ) {
      known = groups.length
      groups.push(...(await indexOf(grouped).groups({ ...grouping, after: groups.at(-1)!.value })))
    }
    assertSame(groups, grouped.groups(state.posts, undefined), grouped, grouping)
  }
  t.pass('no walk differs')
})

collectionTest(t, 'a transaction sees its own writes, and its results still hold at its commit', async (t, world) => {
  const { random, collection, state, drawChange, stage, write, indexOf } = await begin(world, 'transactions')
  const outcomes = new Set<string>()
  for (let round = 0; round < 200; round++) {
    const { query, options, ask, expect } = drawCall(random)
    const drawNear = (): Change => drawChange(pick(random, [...query.scan(state.posts).slice(0, 8), undefined])?.key)
    const own = several(pick(random, [0, 0, 1, 3]), drawNear)
    const others = several(pick(random, [0, 1, 1, 2]), random.chance(0.5) ? drawNear : drawChange)
    let runs = 0
    const seen = await collection.transact(async tx => {
      stage(tx, own)
      const result = await ask(tx.in(indexOf(query)))
      assertSame(result, expect(applied(state.posts, own)), query, options)
      if (runs++ === 0) await write(others)
      tx.in(world.db).put('result', '')
      return result
    })
    state.posts = applied(state.posts, own)
    assertSame(seen, expect(state.posts), query, options)
    outcomes.add(`${others.length > 0 ? 'beside writes' : 'alone'} ${runs}`)
  }
  t.strictSame([...outcomes].sort(), ['alone 1', 'beside writes 1', 'beside writes 2'])
  reportCases(t, 200)
})

collectionTest(t, 'live pages, sums and groups follow every change', async (t, world) => {
  const { random, state, drawChange, write, indexOf } = await begin(world, 'live')
  const checks: (() => void)[] = []
  const follow = <Result>(
    results: AsyncIterable<Result>,
    shown: (result: Result) => unknown,
    { query, options, expect }: Omit<Call, 'ask'>
  ): void => {
    let last: unknown
    const read = async (): Promise<void> => {
      for await (const result of results) last = shown(result)
    }
    read().catch((error: unknown) => (last = error))
    checks.push(() => assertSame(last, expect(state.posts), query, options))
  }
  while (checks.length < 16) {
    const query = new ModelQuery(random, false)
    const all = query.scan(state.posts)
    if (all.length < 7) continue
    const index = indexOf(query)
    const list = { ...query.selection, reverse: query.reverse }
    const { previous, cursor } = await index.page({ ...list, offset: 2, limit: 4 })
    const [hasStart, hasEnd, total] = several(3, () => random.chance(0.5))
    const limit = random.chance(0.7) ? 3 : undefined
    const options = { ...list, limit, total, cursor: hasStart ? previous : null, before: hasEnd ? cursor : null }
    const expect = (posts: Posts): unknown => {
      const now = query.scan(posts)
      const inside = now.filter(
        each => !(hasStart && query.compare(each, all[1]!) <= 0) && !(hasEnd && query.compare(each, all[5]!) > 0)
      )
      const kept = limit === undefined ? inside : hasEnd ? inside.slice(-limit) : inside.slice(0, limit)
      return [scanned(kept), total ? now.length : undefined]
    }
    follow(index.live(options), result => [found(result.entries), result.total], { query, options, expect })
  }
  for (const call of ['groups', 'by'].flatMap(kind => several(3, () => drawCall(random, kind))))
    follow(indexOf(call.query).liveGroups({ limit: 1, ...call.options }), ({ groups }) => groups, call)
  for (const call of several(4, () => drawCall(random, 'sum')))
    if (call.query.hasAmount) follow(indexOf(call.query).liveSum('amount', call.options), ({ sum }) => sum, call)
  for (let round = 0; round < 40; round++) {
    await write(several(1 + random.below(2), drawChange))
    await world.sleep(200)
    for (const check of checks) check()
  }
  t.pass('no live result differs')
})
