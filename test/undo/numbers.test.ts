// `undo --writes` with counters of ids and with totals.
import { t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { type NamedKey, totalIn, treatmentOf } from '../../lib/undo/writes/numbers.ts'
import { TransactionCollector } from '../../lib/undo/writes/transaction-collector.ts'
import { startUndoTest } from './simulated-undo.ts'

const named = (treatment: NamedKey['treatment'], key: string, isPrefix = false): NamedKey => ({
  key,
  isPrefix,
  treatment
})
const subtract = { prefix: 'k/', namedKeys: [named('subtract', 'k/total')] }

t.test('the most specific name decides', async t => {
  const names = [named('leave', 'n/', true), named('subtract', 'n/a', true), named('leave', 'n/a')]
  for (const each of [names, names.toReversed()])
    t.same(
      ['n/b', 'n/ab', 'n/a', 'n'].map(key => treatmentOf(each, key)),
      ['leave', 'subtract', 'leave', undefined]
    )
})

t.test('a total is what the store can add to', async t => {
  for (const text of ['0', '-7', '9007199254740991']) t.equal(totalIn(Buffer.from(text)), BigInt(text))
  for (const text of ['', '07', '-0', '1.5', 'x1', '9007199254740992']) t.equal(totalIn(Buffer.from(text)), null)
})

t.test('each raised integer of a transaction is protected, until the operator says what it is', async t => {
  const { undo, commit, values } = await startUndoTest()
  await commit(op.put('k/a', 'bad'), op.put('k/ids', '18446744073709551615'), op.add('k/total', 5))
  await commit(op.put('invoice', 'uses the id'))
  const span = { prefix: 'k/', after: 1, until: 2 }
  const [total, ids] = [named('subtract', 'k/total'), named('leave', 'k/ids')]
  for (const [name, key] of [
    [total, 'k/ids'],
    [ids, 'k/total']
  ] as const)
    t.match(await undo.run({ ...span, namedKeys: [name] }), { kept: [{ reason: 'counterInUse', key, isNumber: true }] })
  t.match(await undo.run({ ...span, namedKeys: [named('leave', '', true)] }), { undone: 0, left: 1, internal: 0 })
  const report = await undo.run({ ...span, namedKeys: [total, ids] })
  t.same([report.undone, [...report.leftKeys], [...report.counters]], [1, ['k/ids'], []])
  t.same(await values(), ['18446744073709551615'])
  t.match(await undo.run(span), { kept: [{ key: 'k/ids', isPartial: true }] })
  t.same([...(await undo.run({ ...span, allCounters: true })).counters], ['k/ids'])
})

t.test(
  'a record that is left keeps the counter of its own transaction, and a number that is left does not',
  async t => {
    const { undo, commit } = await startUndoTest()
    await commit(op.put('k/1', 'record'), op.add('k/ids'), op.add('k/other'))
    const leaving = (key: string) => undo.run({ prefix: 'k/', after: 1, namedKeys: [named('leave', key)] })
    t.match(await leaving('k/1'), { kept: [{ reason: 'counterInUse', changedAt: 2 }] })
    t.match(await leaving('k/other'), { undone: 1 })
  }
)

t.test('a counter stays while the job of its own transaction runs or waits for a retry', async t => {
  const { sim, db, undo } = await startUndoTest()
  const queue = createQueue<number>(db, 'billing')
  await sim.end(db.transact(tx => void [tx.increment('k/ids'), tx.in(queue).add(1)]))
  let end!: () => void
  const attempt = new Promise<void>(resolve => (end = resolve))
  queue.work(job => attempt.then(() => job.postpone('1h')))
  for (const step of ['runs', 'waits']) {
    await sim.rest(500)
    t.match(await undo.run({ prefix: 'k/', after: 1 }), { kept: [{ reason: 'counterInUse' }] }, step)
    end()
  }
})

t.test('a counter stays if an older job becomes due after the span, since a replacement looks the same', async t => {
  for (const isReplaced of [false, true]) {
    const { sim, db, undo, commit, revision } = await startUndoTest()
    const queue = createQueue<number>(db, 'billing')
    const options = { id: 'a', group: 'g', replace: true }
    await sim.end(queue.group('g').pause())
    await sim.end(queue.add(0, { ...options, delay: 100 }))
    const until = await commit(op.add('k/ids'))
    await sim.rest(200)
    if (isReplaced) await sim.end(queue.add(1, options))
    else queue.work(() => {})
    await sim.rest(500)
    const terms = { prefix: 'k/', after: until - 1, isPreview: true }
    t.match(await undo.run({ ...terms, until }), { undone: 0, kept: [{ reason: 'counterInUse' }] })
    // Within the span, the earlier record tells them apart.
    t.match(await undo.run({ ...terms, until: await revision() }), { undone: isReplaced ? 0 : 1 })
  }
})

t.test('a conflict names a record before a number', async t => {
  const { undo, commit } = await startUndoTest()
  for (const value of ['bad', 'later']) await commit(op.add('k/a'), op.put('k/b', value))
  t.match(await undo.run({ prefix: 'k/', after: 1, until: 2 }), { kept: [{ key: 'k/b', isNumber: false }] })
})

t.test('nothing is subtracted from a number that no longer contains the change', async t => {
  const { sim, undo, commit, values } = await startUndoTest()
  for (const between of [op.delete('k/total'), op.put('k/total', 'none'), op.put('k/total', '9', { ttl: '1s' })]) {
    const until = await commit(op.add('k/total', 5))
    await commit(between)
    await sim.rest(2_500)
    const changedAt = (await commit(op.put('k/total', '1'))) - 1
    t.match(await undo.run({ ...subtract, after: until - 1, until }), {
      kept: [{ reason: 'notSubtractable', changedAt }]
    })
  }
  for (const [before, after, later] of [
    ['1.5', '3', '4'],
    ['0', '-1', '9007199254740991']
  ] as const) {
    const start = await commit(op.put('k/total', before))
    for (const value of [after, later]) await commit(op.put('k/total', value))
    t.match(await undo.run({ ...subtract, after: start, until: start + 1 }), { kept: [{ reason: 'notSubtractable' }] })
    t.same(await values(), [later])
  }
})

t.test('a deletion that is taken back too is no obstacle, and the total keeps its lease', async t => {
  const { sim, db, undo, commit } = await startUndoTest()
  const lease = await sim.end(db.leases.grant({ ttl: '1h' }))
  const after = await commit(op.put('k/total', '100', { lease }))
  for (const step of [
    op.add('k/total', 1),
    op.add('k/total', 2),
    op.add('k/total', 4),
    op.delete('k/total'),
    op.put('k/a', '')
  ])
    await commit(step)
  t.match(await undo.run({ ...subtract, after, revisions: new Set([1, 2, 4, 5].map(each => after + each)) }), {
    undone: 4
  })
  t.match(await sim.end(db.get('k/total')), { value: '104', leaseId: lease.id })
})

t.test('a change that a kept undo has taken back is not subtracted again', async t => {
  for (const later of [0, 8]) {
    const { undo, commit, values } = await startUndoTest()
    await commit(op.put('k/total', '100'))
    await commit(op.add('k/total', 1), op.put('record', 'bad'))
    await commit(op.add('k/total', 2))
    for (const key of ['k/x', 'k/y', 'k/z']) await commit(op.put(key, ''))
    if (later > 0) await commit(op.add('k/total', later))
    await undo.run({ ...subtract, after: 2, until: 7 })
    const until = await commit(op.put('record', 'later'))
    const { kept } = await undo.run({ ...subtract, after: 3, until })
    t.match(kept, [{ reason: 'conflict' }, { revision: 4, reason: 'notSubtractable' }])
    t.same(await values(), ['100'])
  }
})

t.test('a write between the decision and the commit of a subtraction', async t => {
  const terms = { ...subtract, after: 1, until: 2 }
  for (const [steps, total, report] of [
    [[op.add('k/total', 100)], ['110'], { undone: 1 }],
    [[op.delete('k/total')], [], { undone: 0 }],
    [[op.delete('k/total'), op.add('k/total', 7)], ['7'], { undone: 0 }],
    [[op.put('k/total', 'none')], ['none'], { undone: 0 }],
    ['another run', ['10'], { undone: 0, alreadyUndone: 1 }]
  ] as const) {
    const { db, undo, commit, values } = await startUndoTest()
    for (const by of [1, 10]) await commit(op.add('k/total', by))
    let commits = 0
    const interfere = async (): Promise<void> => {
      // The first commit only creates the receipt.
      if (++commits !== 2) return
      if (steps === 'another run') await undo.start(terms).result
      else for (const step of steps) await db.txn().then(step).commit()
    }
    t.match(await undo.run(terms, { beforeCommit: interfere }), report)
    t.same([await values(), commits], [total, 2])
  }
})

t.test('a counter is protected below zero too, and a lowered stock is named', async t => {
  const { undo, commit } = await startUndoTest()
  for (const [before, change, kept, named] of [
    ['0', op.add('k/n', -1), ['counterInUse'], []],
    ['-5', op.add('k/n', -1), ['counterInUse'], []],
    ['-5', op.add('k/n', 1), ['counterInUse'], []],
    ['1', op.add('k/n', -1), [], ['k/n']],
    ['-5', op.add('k/n', 0), [], []],
    ['-5', op.delete('k/n'), [], []],
    ['5', op.delete('k/n'), [], []]
  ] as const) {
    const after = await commit(op.put('k/n', before))
    for (const step of [change, op.put('invoice', 'may use the id')]) await commit(step)
    const report = await undo.run({ prefix: 'k/', after })
    t.same([report.kept.map(({ reason }) => reason), [...report.counters]], [kept, named])
  }
})

t.test('a record that is named as a total is reported as no integer', async t => {
  const { undo, commit } = await startUndoTest()
  for (const value of ['{"sum":1}', '{"sum":2}']) await commit(op.put('k/total', value))
  const { kept } = await undo.run({ ...subtract, after: 1, until: 2 })
  t.strictSame(kept, [{ revision: 2, reason: 'notSubtractable', key: 'k/total', isPartial: false }])
})

t.test('a name to leave that matches only as a prefix is refused before any write', async t => {
  const { undo, commit, values } = await startUndoTest()
  await commit(op.put('k/ids', 'a'), op.put('k/ids:mail', 'b'))
  const leaving = (...keys: string[]) =>
    undo.run({ prefix: 'k/', after: 1, namedKeys: keys.map(key => named('leave', key)) })
  await t.rejects(leaving('k/ids:'), /append \* for a prefix/)
  t.same(await values(), ['a', 'b'])
  await leaving('k/ids', 'unchanged')
  t.same(await values(), ['a'])
})

t.test('a counter goes back if it is selected alone, and an unchanged number needs no option', async t => {
  const { undo, commit, values } = await startUndoTest()
  for (const step of [op.add('k/ids'), op.add('k/same', 0), op.put('later', '')]) await commit(step)
  const selecting = (from: string, to: string) => undo.run({ prefix: '', from, to, after: 1 })
  const { undone, counters } = await selecting('k/ids', 'k0')
  t.same([undone, counters.size], [1, 0])
  t.match(await selecting('k/', 'k/ids\0'), { undone: 0 })
  t.match(await selecting('k/ids', 'k/ids\0'), { undone: 1 })
  t.same(await values(), [])
})

t.test('only a limited number of other puts is followed, and those beyond it count as staying', async t => {
  const collector = new TransactionCollector({ from: 'ids', to: 'idt', after: 1, until: 2, isOpenEnded: false }, {})
  const take = (revision: number, keys: string[], value: Uint8Array | null): void =>
    collector.take({
      revision,
      isExpiry: false,
      changes: keys.map(key => ({ key, value, leaseId: 0, previous: null }))
    })
  /** Adds a job and completes it. Returns the revision of the newest put that stays. */
  const runJob = (revision: number, id: string): number | undefined => {
    const keys = (position: string) => [`job/${id}`, position + id].map(key => `\0jobqueue\0q\0${key}`)
    take(revision, keys('due/#ff00000000000000!'), Buffer.from('job'))
    take(revision + 1, keys('active/worker/'), null)
    return collector.counterRule.beginBatch(new Set()).putSince(2, new Set())
  }
  take(2, ['ids'], Buffer.from('1'))
  take(
    3,
    Array.from({ length: 99_999 }, () => 'other'),
    Buffer.from('record')
  )
  t.same([runJob(4, 'a'), runJob(6, 'b')], [3, 6])
})

void t.test('a total that becomes text just before the commit keeps its transaction', async t => {
  const { db, undo, commit, values } = await startUndoTest()
  const after = await commit(op.put('k/a', 'good'), op.put('k/total', '5'))
  await commit(op.put('k/a', 'wrong'), op.add('k/total', 2))
  let overwrite: Promise<unknown> | undefined
  const report = await undo.run(
    { prefix: 'k/', after, namedKeys: [{ key: 'k/total', isPrefix: false, treatment: 'subtract' }] },
    { beforeCommit: () => (overwrite ??= db.put('k/total', 'unknown')) }
  )
  t.match(report, { undone: 0, kept: [{ key: 'k/total', reason: 'notSubtractable' }] })
  t.same(await values(), ['wrong', 'unknown'])
})
