// The life of an index: its declaration, its build beside bad records, its drop, and lost rows.
import { t } from 'tap'
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { type Command, packCommand } from '../../../../lib/protocol/kv/commands.ts'
import { readIndexCheckPage } from '../../../../lib/protocol/kv/indexes/inspection.ts'
import { pack, unpack } from '../../../../lib/protocol/msgpack.ts'
import { lowSpaceFlag } from '../../../../lib/protocol/record.ts'
import { RowBatch } from '../../../../lib/storage/lsm/batch.ts'
import { entryKey } from '../../../../lib/storage/rows/row-format.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { bytes, del, promised, put } from '../harness.ts'
import { IndexHarness, putJson, txn, unchanged } from './index-harness.ts'

const byMail = definitionOf('r/', ['mail'], { unique: true })
const all = indexQuery(byMail, 'r/')
const drop = (id: number, isForced = true): Command => ({ op: 'dropIndex', id, isForced })
const users = (count: number): Command[] =>
  Array.from({ length: count }, (_, at) => putJson(`r/${1_000 + at}`, { mail: at }))

t.test('a build takes steps of the declared size, and queries say how far it is', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(...users(7))
  t.same(await harness.answer(all), { kind: 'undeclared' })
  t.same(unpack((await harness.outcome(declaration(byMail, 'r/', 18))).answer!), [1, true])
  t.same(await harness.answer(all), { kind: 'building', visitedKeys: 2 })
  t.equal(harness.state.machine.backgroundWork, 'grows')
  await t.rejects(harness.check(1), /before its build has ended/)
  await harness.restart()
  t.equal(await harness.settle(), 3)
  t.same(await harness.answer({ ...all, atRevision: 11 }), { kind: 'too-early', readyRevision: 12 })
  t.match(await harness.answer({ ...all, atRevision: 12 }), { count: 7 })
  await t.rejects(harness.answer({ ...all, atRevision: 13 }), { code: 'FUTURE_REVISION' })
  t.match(await harness.list(), [
    { id: 1, state: 'ready', declaredRevision: 8, visitedKeys: 7, entries: 7, bytes: 7 * (22 + 18) }
  ])
  await harness.run(put('x', ''), { op: 'compact', revision: 13 })
  await t.rejects(harness.answer({ ...all, atRevision: 12 }), { code: 'COMPACTED' })
  t.match(await harness.answer(all), { count: 7 })
})

t.test('large records shorten a step, and a small build overtakes a long one', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(...users(30), ...[1, 2, 3].map(at => put(`s/${at}`, 'x'.repeat(21_000))))
  await harness.run(declaration(byMail, 'r/', 90), declaration(definitionOf('s/', ['a']), 's/', 90))
  await harness.step()
  t.match(await harness.list(), [{ visitedKeys: 10 }, { visitedKeys: 2 }])
})

t.test('from machine version 6 on a build goes before a drop, unless the disks are nearly full', async t => {
  const harness = await IndexHarness.create(t)
  const { machine } = harness.state
  await harness.run(...users(30), declaration(byMail, 'r/', 90))
  await harness.settle()
  await harness.run(drop(1), declaration(definitionOf('r/', ['a']), 'r/', 90))
  t.equal(machine.backgroundWork, 'shrinks')
  const visitedAfterStep = async (version: number, flags = 0): Promise<number[]> => {
    machine.version(version)
    await harness.step(flags)
    return (await harness.list()).map(({ visitedKeys }) => visitedKeys)
  }
  t.strictSame(await visitedAfterStep(5), [10, 10])
  t.strictSame(await visitedAfterStep(6), [10, 20])
  t.strictSame(await visitedAfterStep(6, lowSpaceFlag), [20, 20])
})

t.test('a definition is its identity, and each declaration counts as a use', async t => {
  const harness = await IndexHarness.create(t)
  const definition = definitionOf('r/', ['a'], { only: { b: [1, 2] } })
  const unsorted = pack([
    ...(unpack(definition) as never[]).slice(0, 5),
    [
      [
        [[bytes('b')], 0, null],
        [2, 1, 2]
      ]
    ]
  ])
  await harness.run(declaration(definition, 'r/'))
  harness.time += 3_000_000
  t.same(unpack((await harness.outcome(declaration(unsorted, 'r/'))).answer!), [1])
  t.equal(harness.revision, 1)
  t.equal(harness.state.machine.indexes.all[0]!.status(harness.time + 5).unusedMs, 5)
  harness.time += 3_599_999
  t.same(await harness.run(drop(1, false), drop(2)), ['CONDITION_FAILED', 'BAD_REQUEST'])
  harness.time++
  t.same(await harness.run(drop(1, false), drop(1), declaration(definition, 'r/')), ['ok', 'BAD_REQUEST', 'ok'])
  t.same(unpack((await harness.outcome({ op: 'rebuildIndex', id: 2 })).answer!), [3, true])
  await harness.settle()
  t.same(
    (await harness.list()).map(({ id }) => id),
    [3]
  )
})

t.test(
  'during a drop, the entries of a record still go in its own revision, where an erasure expects them',
  async t => {
    const harness = await IndexHarness.create(t)
    const oversized = `r/${'k'.repeat(8_190)}`
    await harness.run(
      ...['r/a', 'r/b', oversized].map(key => putJson(key, { mail: 1 })),
      putJson('r/c', { mail: 2 }, { ttlMs: 1_000 })
    )
    await harness.run(
      declaration(byMail, 'r/'),
      drop(1),
      txn([del('r/a'), del(oversized), putJson('r/b', { mail: 2 })])
    )
    const [index] = harness.state.machine.indexes.all
    t.match(index, { entries: 1, bytes: 19 + 18, oversized: 0, duplicates: 0 })
    harness.time += 2_000
    await harness.step()
    t.match(index, { entries: 0, bytes: 0 }, 'an expiry and its step delete each key once')
  }
)

t.test('older duplicates are listed and can be edited, but get no company', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(...['r/a', 'r/b', 'r/c'].map(key => putJson(key, { mail: 'x' })), declaration(byMail, 'r/', 1))
  t.same(await harness.run(putJson('r/a', { mail: 'x', edited: true })), ['ok'])
  await harness.settle()
  t.same(await harness.check(1), ['duplicate r/a r/b r/c'])
  const { answer, reason } = await harness.outcome(putJson('r/d', { mail: 'x' }))
  t.same(unpack(answer!), [1, 'mail'])
  t.match(reason, /r\/d.* unique index 1 \(mail; declared at revision 4\)$/)
  t.same(await harness.run(del('r/a'), putJson('r/b', { mail: 'y' }), putJson('r/d', { mail: 'x' })), [
    'ok',
    'ok',
    'BAD_REQUEST'
  ])
  t.same(await harness.run(txn([putJson('r/b', { mail: 'x' }), putJson('r/c', { mail: 'y' })])), ['ok'])
  t.same(await harness.keys(all), ['r/b', 'r/c'])
  t.match(await harness.list(), [{ duplicates: 0 }])
})

t.test('everything new needs machine version 5', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(declaration(byMail, 'r/'))
  const permission = { access: 8, from: bytes(''), to: null }
  const commands: Command[] = [
    declaration(byMail, 'r/'),
    drop(1),
    txn([txn([], [unchanged('r/', await harness.result(all))])]),
    { op: 'auth', change: { verb: 'roleGrantPermission', name: 'a', permission } }
  ]
  for (const version of [4, 5]) {
    harness.state.machine.version(version)
    for (const command of commands)
      t.equal(harness.state.machine.check(pack([packCommand(command)]), 1) === null, version === 5)
  }
})

const hidden = (rest: string): string => `\xff\xff\xff\xff\0\0\0\x01${rest}`

t.test('a check finds lost rows, writes continue without them, and a rebuild mends the index', async t => {
  const harness = await IndexHarness.create(t)
  await harness.run(
    declaration(byMail, 'r/'),
    ...users(500),
    ...['a', 'b', 'c'].map(mail => putJson(`r/${mail}`, { mail }))
  )
  t.equal(
    readIndexCheckPage((await harness.state.ask({ op: 'indexCheck', id: 1, position: null }))[1]).checkedKeys,
    205
  )
  const batch = new RowBatch()
  for (const key of ['r/a', hidden('e\x04b\0\x01b'), hidden('u\x04c\0\x01')]) batch.del(entryKey(key))
  await harness.restart(({ store }) => promised(done => store.write(batch, true, done)))
  t.same(await harness.check(1), ['missing r/b', 'missing r/c', 'stale', 'stale r/a'])
  await t.rejects(harness.answer(all), { code: 'CONDITION_FAILED', message: /stretto index rebuild 1/ })
  t.same(await harness.run(del('r/b'), del('r/c'), { op: 'rebuildIndex', id: 1 }), ['ok', 'ok', 'ok'])
  await harness.settle()
  t.same(await harness.check(2), [])
  t.equal((await harness.keys(all)).length, 500)
})

for (const [what, lost] of [
  ['a record', 'r/a'],
  ['an entry', hidden('e\x04a\0\x01a')]
] as const) {
  t.test(`the only replica cannot read ${what}: a put is refused, and an expiry marks the index`, async t => {
    const harness = await IndexHarness.create(t)
    await harness.run(
      declaration(byMail, 'r/'),
      putJson('r/a', { mail: 'a' }, { ttlMs: 1_000 }),
      putJson('r/b', { mail: 'b' })
    )
    await harness.restart()
    const { store, machine } = harness.state
    const get = store.get.bind(store)
    store.get = key => {
      if (entryKey(lost).equals(key)) throw new StrettoError('CORRUPT', 'the row is lost')
      return get(key)
    }
    machine.connect({ none: true, canReplace: false, ask: () => {} })
    t.same(await harness.run(putJson('r/a', { mail: 'new' })), ['CORRUPT'])
    t.match(await harness.list(), [{ state: 'ready' }])
    harness.time += 2_000
    await harness.settle()
    await harness.restart()
    t.equal(await harness.state.get('r/a'), null)
    await t.rejects(harness.answer({ ...all, countOnly: true }), /rows were lost/)
    t.same(await harness.run(putJson('r/c', { mail: 'b' }), { op: 'rebuildIndex', id: 1 }), ['BAD_REQUEST', 'ok'])
    await harness.settle()
    t.same([await harness.keys(all), (await harness.list()).length], [['r/b'], 1])
  })
}
