// The rule of indexes, checked against scans, with writes of all kinds during builds, drops, expiries and restarts.
// Queries also begin between the turns of a command, when only a part of its entries is stored.
import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import fc from 'fast-check'
import { t } from 'tap'
import type { Command } from '../../../../lib/protocol/kv/commands.ts'
import { boundRelations } from '../../../../lib/protocol/kv/indexes/bounds.ts'
import type { IndexAnswer, IndexQuery, IndexResult } from '../../../../lib/protocol/kv/indexes/query.ts'
import { keyText } from '../../../../lib/protocol/kv/key-text.ts'
import { unpack } from '../../../../lib/protocol/msgpack.ts'
import {
  declaration,
  definitionOf,
  fieldValue,
  indexQuery,
  type Scalar
} from '../../../helpers/machine/index-requests.ts'
import { bytes, del, increment, type Plain, plain, put } from '../harness.ts'
import { IndexHarness, keysOf, putJson, rangeOf, txn, unchanged } from './index-harness.ts'
import { measureWork } from './work-meter.ts'

type Fields = { a?: unknown; b?: unknown; list?: unknown; deep?: { a?: unknown } }
const scalar = (value: unknown): Scalar => (typeof value === 'object' ? null : ((value ?? null) as Scalar))
const lower = (value: Scalar): Scalar => (typeof value === 'string' ? value.replaceAll('A', 'a') : value)

/** Each index with its meaning in other words. A value that is no valid object arrives as null. */
const indexes = [
  { fields: ['a', '-b'], rows: (r: Fields | null) => [[r?.a, r?.b]] },
  { fields: ['-~a', 'b'], rows: (r: Fields | null) => [[lower(scalar(r?.a)), r?.b]] },
  {
    fields: ['list.[]', 'a'],
    rows: (r: Fields | null) => (Array.isArray(r?.list) ? r.list : [null]).map(each => [each, r?.a])
  },
  {
    fields: ['deep.a'],
    defaults: { 'deep.a': 1 },
    rows: (r: Fields | null) => [[r && (r.deep?.a === undefined ? 1 : r.deep.a)]]
  },
  {
    fields: ['b'],
    unique: true,
    only: { a: ['a', 1, null] },
    rows: (r: Fields | null) => (['a', 1, null].includes(scalar(r?.a) as 1) ? [[r?.b]] : [])
  },
  {
    fields: ['deep.a'],
    unique: true,
    only: { a: ['a', 1, null] },
    rows: (r: Fields | null) => (['a', 1, null].includes(scalar(r?.a) as 1) ? [[r?.deep?.a]] : [])
  }
].map(index => ({ ...index, definition: definitionOf('t/*/', index.fields, index) }))
type Index = (typeof indexes)[number]
const uniqueIndexes = indexes.filter(({ unique }) => unique)

function compare(a: Scalar, b: Scalar): number {
  const rank = (value: Scalar): number => ['object', 'boolean', 'number', 'string'].indexOf(typeof value)
  if (rank(a) !== rank(b)) return rank(a) - rank(b)
  return typeof a === 'string' ? Buffer.compare(Buffer.from(a), Buffer.from(b as string)) : Number(a) - Number(b)
}

function rowsOf(index: Index, { key, value }: Pick<Plain, 'key' | 'value'>): Scalar[][] {
  if (!/^t\/[^/]*\//.test(key) || key.includes('\0lock')) return []
  return index.rows(/^\{.*\}$/.test(value!) ? JSON.parse(bytes(value!).toString()) : null).map(row => row.map(scalar))
}

const short = fc.oneof(
  fc.constantFrom<Scalar>('a', 1),
  fc.constantFrom<Scalar>(false, true, -2.5, -1, 0, 1e30, '', 'A', 'a\0', 'a\0b', 'ab', 'é', 'É')
)
const value = fc.oneof(short, short, fc.constantFrom<Scalar>(null, `a\0${'x'.repeat(600)}`))
const record = fc.record(
  {
    a: value,
    b: value,
    list: fc.oneof(fc.array(value, { maxLength: 3 }), value),
    deep: fc.record({ a: fc.oneof(value, fc.constant({})) })
  },
  { requiredKeys: [] }
)
const key = fc.constantFrom(
  ...['', '0', '1', '2', '3', '4', '4\0', '\xff', '\0lock\0a\0'].map(rest => `t/1/${rest}`),
  't/11/0',
  't/11/1',
  't/1',
  'u/1/0'
)
const changes = fc.uniqueArray(fc.tuple(key, fc.option(record)), { selector: ([key]) => key, maxLength: 4 })
const oftenEmpty = <T>(list: fc.Arbitrary<T[]>): fc.Arbitrary<T[]> => fc.option(list, { freq: 2 }).map(all => all ?? [])
const query = fc
  .record({
    index: fc.constantFrom(...indexes),
    values: fc.array(value, { maxLength: 1 }),
    bounds: oftenEmpty(
      fc.array(fc.record({ relation: fc.constantFrom(...boundRelations), value: short }), { maxLength: 2 })
    ),
    limit: fc.nat(3),
    reverse: fc.boolean(),
    back: fc.oneof(fc.constant(0), fc.nat(8)),
    pending: oftenEmpty(changes)
  })
  .filter(
    ({ index: { fields }, values, bounds }) =>
      (values.length > 0 || fields[0] !== 'list.[]') &&
      (values.length < fields.length || bounds.length === 0) &&
      bounds.every(each => each.relation !== 'startsWith' || typeof each.value === 'string')
  )
type Query = typeof query extends fc.Arbitrary<infer T> ? T : never
type Changes = Query['pending']

const other = fc.oneof(
  fc.tuple(key, record).map(([key, record]) => putJson(key, record, { ttlMs: 1_000 })),
  key.map(key => put(key, '{"a":1')),
  key.map(key => increment(key)),
  key.map((key): Command => ({ op: 'append', key: bytes(key), value: bytes('x') })),
  key.map((key): Command => ({ op: 'deleteRange', from: bytes(key), to: null })),
  fc
    .integer({ min: 1, max: 9 })
    .chain(id => fc.constantFrom<Command>({ op: 'dropIndex', id, isForced: true }, { op: 'rebuildIndex', id })),
  fc.integer({ min: 5, max: 8 }).map((id): Command => ({ op: 'rebuildIndex', id, isGuarded: true })),
  fc.constantFrom(...indexes).map(({ definition }) => declaration(definition, 't/1/', 20))
)
const round = fc.record({
  changes,
  other: fc.option(other, { freq: 2 }),
  steps: fc.nat(4),
  disk: fc.nat(15),
  queries: fc.array(query, { minLength: 3, maxLength: 3 })
})

function withChanges(records: readonly Plain[], changes: Changes): Plain[] {
  const written = changes.flatMap(([key, record]) =>
    record === null
      ? []
      : { key, value: Buffer.from(JSON.stringify(record)).toString('latin1'), create: 0, mod: 0, version: 0 }
  )
  return [...records.filter(({ key }) => !changes.some(([changed]) => changed === key)), ...written]
}

function scan(records: readonly Plain[], { index, values, bounds, reverse, pending }: Query): Plain[] {
  const given = (value: Scalar, at: number): Scalar => (index.fields[at]!.includes('~') ? lower(value) : value)
  const matches = (row: Scalar[]): boolean =>
    values.every((value, at) => row[at] === given(value, at)) &&
    bounds.every(({ relation, value }) => {
      const [own, bound] = [row[values.length]!, given(value, values.length)]
      const order = compare(own, bound)
      return (
        typeof own === typeof bound &&
        { gt: order > 0, gte: order >= 0, lt: order < 0, lte: order <= 0, startsWith: `${own}`.startsWith(`${bound}`) }[
          relation
        ]
      )
    })
  const found = withChanges(records, pending)
    .map(record => ({ record, row: rowsOf(index, record).find(matches) }))
    .filter(({ record, row }) => row && record.key.startsWith('t/1/'))
  found.sort(
    (x, y) =>
      index.fields.map((field, at) => compare(x.row![at]!, y.row![at]!) * (field[0] === '-' ? -1 : 1)).find(Boolean) ??
      (x.record.key < y.record.key ? -1 : 1)
  )
  return (reverse ? found.toReversed() : found).map(({ record }) => record)
}

const seen = { results: 0, incomplete: 0, duplicates: 0, conflicts: 0, duringCommands: 0 }

function addsDuplicate(unique: Index, before: readonly Plain[], changes: Changes): boolean {
  const claimsOf = (record: Plain): string[] =>
    rowsOf(unique, record).flatMap(([value]) =>
      value === null ? [] : JSON.stringify([record.key.split('/')[1], value])
    )
  const after = withChanges(before, changes)
  return after.some(record =>
    claimsOf(record).some(
      claim =>
        !before.some(old => old.key === record.key && claimsOf(old).includes(claim)) &&
        after.some(other => other !== record && claimsOf(other).includes(claim))
    )
  )
}

async function write(harness: IndexHarness, changes: Changes): Promise<void> {
  const before = await harness.state.all({})
  const violated = uniqueIndexes.filter(index => addsDuplicate(index, before, changes))
  const isDuplicate = violated.length > 0
  const enforced = harness.state.machine.indexes.all.filter(({ state, isGuard }) => state === 'ready' || isGuard)
  const isEnforced = violated.some(({ definition }) =>
    enforced.some(({ rule }) => rule.identity === keyText(definition))
  )
  const commands = changes.map(([key, record]) => (record === null ? del(key) : putJson(key, record)))
  const [status] = await harness.run(commands.length === 1 ? commands[0]! : txn(commands))
  if (isEnforced || !isDuplicate) assert.equal(status, isDuplicate ? 'BAD_REQUEST' : 'ok')
  if (status !== 'ok') seen.duplicates++
}

function requestOf(harness: IndexHarness, query: Query): IndexQuery {
  return indexQuery(query.index.definition, 't/1/', {
    ...query,
    atRevision: query.back && Math.max(1, harness.revision - query.back),
    values: query.values.map(fieldValue),
    bounds: query.bounds.map(bound => ({ ...bound, value: fieldValue(bound.value) })),
    pending: query.pending.map(([key, record]) => ({
      key: bytes(key),
      value: record && Buffer.from(JSON.stringify(record))
    }))
  })
}

/** Runs `change` in the shortest turns, and begins the queries after each turn that has stored invisible entries. */
async function assertQueriesDuring(
  harness: IndexHarness,
  queries: Query[],
  change: () => Promise<void>
): Promise<void> {
  const { machine, store } = harness.state
  Object.assign(store, { limits: { ...store.limits, commandWorkPerLook: 1 } })
  const asked: { query: Query; answer: Promise<IndexAnswer> }[] = []
  await measureWork(async () => {
    const changed = change().then(() => true)
    for (let isDone = false; !isDone; ) {
      const { revision, unflushedBytes } = machine
      isDone = await Promise.race([changed, nextTurn(false)])
      if (isDone || machine.revision !== revision || machine.unflushedBytes === unflushedBytes) continue
      for (const query of queries) asked.push({ query, answer: harness.answer(requestOf(harness, query)) })
    }
  })
  for (const { query, answer } of asked) {
    const page = await answer
    if (page.kind !== 'result') continue
    const expected = scan(await harness.state.all({ atRevision: page.revision }), query)
    assert.deepEqual(page.entries.map(plain), expected.slice(0, query.limit || undefined))
    seen.duringCommands++
  }
}

/** Returns the first page, or null if the index is not complete. */
async function assertQuery(harness: IndexHarness, query: Query): Promise<IndexResult | null> {
  const request = requestOf(harness, query)
  const { atRevision } = request
  const first = await harness.answer(request)
  seen[first.kind === 'result' ? 'results' : 'incomplete']++
  if (first.kind !== 'result') return null
  const expected = scan(await harness.state.all({ atRevision }), query)
  assert.equal(first.revision, atRevision || harness.revision)
  assert.equal((await harness.result({ ...request, countOnly: true })).count, expected.length)
  for (let page = first; ; page = await harness.result({ ...request, cursor: page.cursor })) {
    assert.deepEqual(page.entries.map(plain), expected.splice(0, query.limit || expected.length))
    assert.equal(page.cursor === null, expected.length === 0)
    if (page.cursor === null) return first
  }
}

async function assertObservation(harness: IndexHarness, query: Query, page: IndexResult): Promise<void> {
  const { answer } = await harness.outcome(txn([], [unchanged('t/1/', page)]))
  const now = scan(await harness.state.all({}), query).slice(0, query.limit || undefined)
  if ((unpack(answer!) as number[])[0] === 1)
    return assert.deepEqual(
      keysOf(page),
      now.map(({ key }) => key)
    )
  assert.notEqual(page.revision, harness.revision, 'a conflict needs a change')
  seen.conflicts++
}

const quota = (bytesMax: number | null): Command => ({ op: 'quota', prefix: bytes('t/1/'), bytesMax, keysMax: null })

async function assertTotals(harness: IndexHarness): Promise<void> {
  await harness.settle()
  const { quotas } = harness.state.machine
  await harness.run(quota(null), quota(1e9))
  assert.deepEqual(harness.state.machine.quotas, quotas, 'a quota has followed all entries')
  for (const { id, duplicates } of await harness.list()) {
    const kinds = (await harness.check(id)).map(finding => finding.split(' ')[0])
    assert.deepEqual(kinds, Array(duplicates).fill('duplicate'))
  }
  await harness.run({ op: 'deleteRange', ...rangeOf('t/') })
  for (const { entries, bytes, duplicates } of await harness.list())
    assert.deepEqual([entries, bytes, duplicates], [0, 0, 0])
}

t.test('every query equals a scan, and a unique index refuses exactly the new duplicates', async t => {
  const property = fc.asyncProperty(fc.array(round, { minLength: 30, maxLength: 30 }), async rounds => {
    const harness = await IndexHarness.create()
    try {
      await harness.run(quota(1e9))
      for (const { changes } of rounds.slice(-10)) await write(harness, changes)
      await harness.run(...indexes.map(({ definition }) => declaration(definition, 't/1/', 20)))
      for (const { changes, other, steps, disk, queries } of rounds) {
        await assertQueriesDuring(harness, queries, async () => {
          await write(harness, changes)
          if (other !== null) await harness.run(other)
          harness.time += 400
          for (let left = steps; left > 0; left--) await harness.step()
        })
        if (disk === 7) await harness.restart()
        if (disk === 8) await harness.state.flush(harness.records.last)
        for (const query of queries) {
          const page = await assertQuery(harness, query)
          if (page !== null) await assertObservation(harness, query, page)
        }
      }
      await assertTotals(harness)
    } finally {
      await harness.close()
    }
  })
  await fc.assert(property, { numRuns: 25, endOnFailure: true })
  t.ok(
    Object.values(seen).every(count => count > 0),
    JSON.stringify(seen)
  )
  t.ok(seen.results > seen.incomplete)
})
