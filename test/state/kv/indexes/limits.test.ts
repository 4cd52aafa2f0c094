// The limits of indexes, and requests that are not valid.
import { t } from 'tap'
import { type Command, packCommand } from '../../../../lib/protocol/kv/commands.ts'
import { readIndexCheckPage } from '../../../../lib/protocol/kv/indexes/inspection.ts'
import { type IndexQuery, packIndexQuery, readIndexQuery } from '../../../../lib/protocol/kv/indexes/query.ts'
import { type MsgpackValue, pack, unpack } from '../../../../lib/protocol/msgpack.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { bytes, del, put } from '../harness.ts'
import { IndexHarness, putJson, rangeOf, txn, unchanged } from './index-harness.ts'

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))
const byTag = definitionOf('t/*/', ['tags.[]'])
const tagged = (count: number) => ({ tags: times(count, at => at) })
const withTag = (tag: number, rest: Partial<IndexQuery> = {}) => indexQuery(byTag, 't/1/', { values: [tag], ...rest })

t.test('a record may have 256 entries, 64 KiB of them, and each below 8 KiB', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(declaration(byTag, 't/1/'))
  // An entry has 20 bytes beside the key of its record.
  const write = (keyLength: number, record: object) => putJson(`t/1/${'k'.repeat(keyLength)}`, record)
  t.same(await harness.run(write(236, tagged(256)), write(237, tagged(256)), txn([write(1, tagged(257))])), [
    'ok',
    'TOO_LARGE',
    'TOO_LARGE'
  ])
  t.same(await harness.run(write(8_171, { tags: times(300, () => 1) }), write(8_172, tagged(1))), ['ok', 'TOO_LARGE'])
  const pending = [{ key: bytes('t/1/a'), value: bytes(JSON.stringify(tagged(257))) }]
  await t.rejects(harness.answer(withTag(1, { pending })), { code: 'TOO_LARGE' })
})

t.test('an older oversized record fails only the queries that it would match', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(putJson('t/1/big', tagged(300)), putJson('t/2/a', tagged(2)), declaration(byTag, 't/1/'))
  t.match(await harness.list(), [{ state: 'ready', oversized: 1, entries: 2 }])
  t.same(await harness.check(1), ['oversized t/1/big'])
  const refusal = { code: 'TOO_LARGE', message: /t\/1\/big.*change or delete/ }
  await t.rejects(harness.answer(withTag(299)), refusal)
  t.same(await harness.keys(withTag(300)), [])
  t.same(await harness.keys(withTag(1, { namespace: bytes('t/2/') })), ['t/2/a'])
  t.same(await harness.keys(withTag(1, { pending: [{ key: bytes('t/1/big'), value: null }] })), [])
  await harness.run(putJson('t/1/big', tagged(2)))
  t.same(await harness.keys(withTag(1)), ['t/1/big'])
  await t.rejects(harness.answer(withTag(1, { atRevision: harness.revision - 1 })), refusal)
  t.match(await harness.list(), [{ oversized: 0 }])
})

t.test('a query does not examine many or huge oversized records', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(
    ...times(101, at => putJson(`t/1/${at}`, tagged(257))),
    putJson('t/2/a', tagged(60_000)),
    declaration(byTag, 't/1/')
  )
  await harness.settle()
  for (const namespace of ['t/1/', 't/2/'])
    await t.rejects(harness.answer(withTag(-1, { namespace: bytes(namespace) })), { code: 'TOO_LARGE' })
  await harness.run(del('t/1/0'))
  t.same(await harness.keys(withTag(-1)), [])
})

t.test('the entries of a command are limited, but leases end and pages are deleted', async t => {
  const harness = await IndexHarness.create(t)
  // Each record has 64 KiB of entries, so 256 of them reach the limit.
  const records = (count: number, rest = {}) =>
    times(count, at => putJson(`t/1/${String(at).padStart(4_076, '0')}`, tagged(16), rest))
  await harness.run(declaration(byTag, 't/1/'), { op: 'grant', ttlMs: 60_000, leaseId: 7 })
  t.same(await harness.run(txn(records(257)), txn(records(256))), ['TOO_LARGE', 'ok'])
  await harness.run(...records(260, { leaseId: 7 }))
  t.same(unpack((await harness.outcome({ op: 'revoke', leaseId: 7 })).answer!), [257])
  await harness.settle()
  t.match(await harness.list(), [{ entries: 0 }])
  await harness.run(...records(260), ...times(991, at => putJson(`t/2/${at}`, {})))
  const clear: Command = { op: 'deleteRange', ...rangeOf('t/') }
  t.same(await harness.run(clear, del('t/2/0'), clear), ['TOO_LARGE', 'ok', 'ok'])
})

t.test('a quota counts the bytes of entries, and stops no build', async t => {
  const harness = await IndexHarness.create(t)
  const quota = (prefix: string): Command => ({ op: 'quota', prefix: bytes(prefix), bytesMax: 50, keysMax: null })
  const use = () =>
    harness.state.machine.quotas.map(({ bytes, keys, isCounting }) => (isCounting ? null : [bytes, keys]))
  await harness.run(quota('t/1/'), quota('u'), putJson('t/1/a', tagged(1)))
  t.same(await harness.run(declaration(definitionOf('t/*/', ['tags.[]'], { unique: true }), 't/1/'), quota('')), [
    'ok',
    'ok'
  ])
  t.same(use(), [
    [17 + 42, 1],
    [0, 0],
    [17 + 42, 1]
  ])
  const again = putJson('t/1/a', tagged(1))
  t.same(await harness.run(del('t/1/a'), again, txn([again])), ['ok', 'QUOTA_EXCEEDED', 'QUOTA_EXCEEDED'])
  await harness.run({ op: 'dropIndex', id: 1, isForced: true })
  t.same(use(), [null, [0, 0], null])
})

t.test('an answer ends at 10,000 records or 4 MiB, and a commit compares at most 10,000 entries', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(
    declaration(byTag, 't/1/'),
    txn(times(10_000, at => putJson(`t/1/${at}`, tagged(1)))),
    putJson('t/1/z', tagged(1))
  )
  const [page, count] = [
    await harness.result(withTag(0, { limit: 20_000 })),
    await harness.result(withTag(0, { countOnly: true }))
  ]
  t.same(
    [page.count, count.count, await harness.keys(withTag(0, { cursor: page.cursor }))],
    [10_000, 10_001, ['t/1/z']]
  )
  const none = unchanged('t/1/', await harness.result(withTag(9)))
  t.same(
    await harness.run(
      txn([], [unchanged('t/1/', page)]),
      txn([], [unchanged('t/1/', count)]),
      txn(
        [],
        times(100, () => none)
      )
    ),
    ['ok', 'TOO_LARGE', 'ok']
  )
  for (let at = 0; at < 6; at++) await harness.run(putJson(`t/1/${at}`, { tags: [1], text: 'x'.repeat(1e6) }))
  t.same(await harness.keys(withTag(1, { cursor: (await harness.result(withTag(1))).cursor })), ['t/1/5'])
  await t.rejects(harness.state.ask(withTag(1), withTag(1)), { code: 'TOO_LARGE' })
})

t.test('a cluster has at most 256 indexes, and none while a key is in their place', async t => {
  const harness = await IndexHarness.create(t)
  const declare = (at: number) => declaration(definitionOf('', [`f${at}`]), '')
  const key = '\xff\xff\xff\xff\xff'
  t.same(await harness.run(put(key, ''), declare(0)), ['ok', 'BAD_REQUEST'])
  t.equal((await harness.state.all({})).length, 1)
  t.same(await harness.run(del(key), ...times(257, declare)), [...times(257, () => 'ok'), 'TOO_LARGE'])
  t.same(await harness.run(declare(0), { op: 'dropIndex', id: 1, isForced: true }, declare(256)), ['ok', 'ok', 'ok'])
})

t.test('an invalid command never enters the log', async t => {
  const { machine } = (await IndexHarness.create(t)).state
  const faultOf = (command: MsgpackValue) => machine.check(pack([command]), 1)?.message
  const declare = (definition: Uint8Array, namespace = 't/1/', stepWork = 8_192) =>
    packCommand(declaration(definition, namespace, stepWork))
  const changed = (at: number, part: MsgpackValue) =>
    declare(pack((unpack(byTag) as MsgpackValue[]).toSpliced(at, 1, part)))
  const of = (fields: string[], terms = {}) => declare(definitionOf('t/*/', fields, terms))
  const compare = (observation: MsgpackValue, relation = 1) => [
    8,
    [[6, relation, bytes(''), null, pack(observation)]],
    [],
    []
  ]
  const [a, b] = [bytes('a'), bytes('b')]
  for (const valid of [of(times(8, at => `-~a.[].${at}`)), compare([1, a, a, 1, 0])]) t.equal(faultOf(valid), undefined)
  const invalid: [RegExp, ...MsgpackValue[]][] = [
    [
      /does not know/,
      changed(0, 2),
      changed(1, []),
      changed(2, ['a']),
      changed(4, 1),
      changed(6, 0),
      compare([1, a, b, 1, 0], 2)
    ],
    [
      /does not know/,
      changed(3, [[[a], 8, null]]),
      of(['a'], { only: { '@b': [null] } }),
      changed(3, [[[a, 1], 0, null]]),
      of(['[]']),
      [22, byTag, a, 1, 0],
      [23, 1, 0, 0],
      [24, 1, 0]
    ],
    [/must be a string/, changed(3, [[[a], 0, []]]), changed(3, [[[a], 0, Number.NaN]])],
    [/1 to 8 fields/, of([]), of(times(9, String))],
    [/only one array/, of(['a.[]', 'b.[]']), of(['a.[].[]'])],
    [/condition/, of(['a'], { only: { 'b.[]': [1] } }), of(['a'], { only: { b: [] } })],
    [/slash must follow/, of(['a'], { keys: '*x' })],
    [/limit is 2048/, of(['a'.repeat(2_048)])],
    [/does not match/, declare(byTag, 't/1'), declare(byTag, 't/1/x')],
    [/steps/, declare(byTag, 't/1/', 0), declare(byTag, 't/1/', 8_193)],
    [/FF FF/, declare(definitionOf('\xff\xff\xff\xff', ['a']), '\xff\xff\xff\xff')],
    [/must be bytes/, [22, 1, a, 1]],
    [/observation/, compare(1), compare([1, b, a, 1, 0]), compare([1, 1, a, 1, 0]), compare([1, a, 1, 1, 0])]
  ]
  for (const [fault, ...commands] of invalid) for (const command of commands) t.match(faultOf(command), fault)
})

t.test('an invalid query is refused', async t => {
  const harness = await IndexHarness.create(t)
  const byName = definitionOf('t/*/', ['name'])
  await harness.run(declaration(byTag, 't/1/'), declaration(byName, 't/1/'), putJson('t/1/a', {}), putJson('t/1/b', {}))
  const { cursor } = await harness.result(indexQuery(byName, 't/1/', { limit: 1 }))
  t.same(await harness.answer(withTag(1, { cursor })), { kind: 'foreign-cursor' })
  const bounded = (...bounds: IndexQuery['bounds']) => indexQuery(byName, 't/1/', { bounds })
  const invalid: [RegExp, IndexQuery][] = [
    [/more fields/, withTag(1, { values: [1, 2] })],
    [/more fields/, withTag(1, { bounds: [{ relation: 'gt', value: 1 }] })],
    [/one value for 'tags'/, withTag(1, { values: [] })],
    [/does not match/, withTag(1, { namespace: bytes('t/') })],
    [/cannot be null/, bounded({ relation: 'gt', value: null })],
    [/shorter than 512/, bounded({ relation: 'gt', value: new Uint8Array(512) })],
    [/must be a string/, bounded({ relation: 'startsWith', value: 1 })]
  ]
  for (const [message, query] of invalid) await t.rejects(harness.answer(query), { code: 'BAD_REQUEST', message })
  const fields = packIndexQuery(withTag(1)) as MsgpackValue[]
  for (const [at, part] of [
    [1, 1],
    [4, [[5, 1]]],
    [6, 4],
    [8, 1],
    [11, 0]
  ] as const)
    t.throws(() => readIndexQuery(fields.toSpliced(at, 1, part)), { code: 'BAD_REQUEST' })
  await t.rejects(harness.check(3), /no index 3/)
  await t.rejects(harness.state.ask({ op: 'indexCheck', id: 1, position: bytes('a') }), /position/)
  const { position } = readIndexCheckPage((await harness.state.ask({ op: 'indexCheck', id: 1, position: null }))[1])
  await t.rejects(harness.state.ask({ op: 'indexCheck', id: 2, position }), /does not belong to this index/)
  await t.rejects(harness.state.ask({ op: 'indexes' }, { op: 'indexCheck', id: 1, position: null }), /only request/)
})
