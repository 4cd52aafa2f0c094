// `undo --writes` in a simulated cluster, with jobs, locks, leases and earlier undos.
import { t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { KeyTimeline } from '../../lib/undo/writes/key-timeline.ts'
import { receiptKey } from '../../lib/undo/writes/receipt.ts'
import { undoWrites } from '../../lib/undo/writes/undo-writes.ts'
import { startUndoTest } from './simulated-undo.ts'

t.test('a waiting job goes with its transaction, and a completed one neither blocks it nor returns', async t => {
  const { sim, db, undo, values } = await startUndoTest()
  const queue = createQueue<string>(db.namespace('shop/'), 'mail')
  const close = (id: string, options: object) =>
    sim.end(
      db.transact(async tx => {
        tx.put(`k/${id}`, 'closed')
        tx.in(queue).add(id, { id, ...options })
      })
    )
  const ran: string[] = []
  const work = async (): Promise<void> => {
    const worker = queue.work(({ data }) => void ran.push(data))
    await sim.rest(5_000)
    await sim.end(worker.stop())
  }
  await close('sent', {})
  await work()
  await close('plain é', {})
  await close('delayed', { delay: '1s' })
  await close('grouped', { group: 'g' })
  await close('alone', { group: 'h' })
  await sim.end(queue.add('other', { group: 'g' }))
  t.match(await undo.run({ prefix: 'k/', after: 1 }), {
    undone: 5,
    removedJobs: { length: 4 },
    untouchedJobs: { length: 1 }
  })
  t.same(await values(), [])
  await work()
  await sim.end(queue.add('next', { group: 'h' }))
  await work()
  t.match(await undo.run({ prefix: '', after: 1 }), { undone: 0, alreadyUndone: 5 })
  await work()
  t.same(ran, ['sent', 'other', 'next'])
})

t.test('locks and repeating jobs stay as they are', async t => {
  const { sim, db, undo, revision } = await startUndoTest()
  const released = await sim.end(db.lock('released'))
  const after = await revision()
  await sim.end(released.release())
  await sim.end(db.lock('held'))
  await sim.end(createQueue(db, 'q').add(1, { id: 'sweep', every: '1h' }))
  const last = await revision()
  t.match(await undo.run({ prefix: '', after, ttlMs: 5_000 }), { undone: 0, internal: last - after })
  t.equal(await revision(), last)
})

t.test('a key returns to a living lease, needs a ttl for a lost one, and stays expired', async t => {
  const { sim, db, undo, revision, values } = await startUndoTest()
  const lease = await sim.end(db.leases.grant({ ttl: '1h' }))
  await sim.end(db.put('k/a', 'leased', { lease }))
  await sim.end(db.put('k/b', 'session', { ttl: '1h' }))
  await sim.end(db.put('k/c', '1', { ttl: '2s' }))
  await sim.end(db.put('k/d', 'permanent'))
  const after = await revision()
  await sim.end(
    Promise.all([db.put('k/a', 'x'), db.put('k/b', 'x'), db.increment('k/c'), db.put('k/d', 'x', { ttl: '1s' })])
  )
  await sim.rest(5_000)
  t.match(await undo.run({ prefix: 'k/', after }), {
    expiredKeys: 1,
    undone: 3,
    kept: [{ reason: 'unknownTtl', key: 'k/b' }]
  })
  t.equal((await sim.end(db.get('k/a')))?.leaseId, lease.id)
  t.match(await undo.run({ prefix: 'k/', after, ttlMs: 2_000 }), { undone: 1, alreadyUndone: 3 })
  t.same(await values(), ['leased', 'session', 'permanent'])
  await sim.rest(5_000)
  t.same(await values(), ['leased', 'permanent'])
})

t.test('a conflict ends when the later write is taken back, and keys may be binary', async t => {
  const { sim, db, undo, values } = await startUndoTest()
  const key = Uint8Array.of(...Buffer.from('k/'), 0xff, 0)
  for (const value of ['good', 'bad', 'good']) await sim.end(db.put(key, value))
  const mistake = { prefix: 'k/', after: 2, until: 3 }
  t.match(await undo.run(mistake), { undone: 0, kept: [{ revision: 3, changedAt: 4, key: 'k/\xff\0' }] })
  await undo.run({ prefix: 'k/', after: 3, until: 4 })
  t.same(await values(), ['bad'])
  await undo.run(mistake)
  t.same(await values(), ['good'])
  t.equal(await sim.end(db.count({ prefix: '' })), 1, 'no receipt is left')
})

t.test('an increment stays as long as a later put does, even outside of the selection', async t => {
  const { sim, db, undo, values } = await startUndoTest()
  await sim.end(db.increment('k/last', 50))
  await sim.end(db.put('tickets/50', 'open'))
  await sim.end(db.increment('k/last'))
  await sim.end(db.put('k/51', 'open'))
  await sim.end(db.lock('no record'))
  const mistake = { prefix: 'k/', after: 1, until: 5 }
  const kept = [{ revision: 2, reason: 'counterInUse', key: 'k/last', changedAt: 3 }]
  t.match(await undo.run(mistake), { undone: 2, kept })
  t.same(await values(), ['50'])
  await undo.run({ prefix: 'tickets/', after: 2 })
  t.match(await undo.run(mistake), { undone: 1, alreadyUndone: 2 })
  t.same(await values(), [])
})

t.test('a job keeps an increment until it is completed', async t => {
  const { sim, db, undo } = await startUndoTest()
  const queue = createQueue<number>(db, 'create-ticket')
  await sim.end(queue.add((await sim.end(db.increment('k/last'))).value))
  t.match(await undo.run({ prefix: 'k/', after: 1 }), { undone: 0, kept: [{ reason: 'counterInUse' }] })
  queue.work(() => {})
  await sim.rest(5_000)
  t.match(await undo.run({ prefix: 'k/', after: 1 }), { undone: 1 })
})

t.test('reversing an undo brings no record back without its counter', async t => {
  const { sim, db, undo, revision, values } = await startUndoTest()
  await sim.end(db.increment('ids/last'))
  await sim.end(db.put('k/1', 'open'))
  await undo.run({ prefix: '', after: 1 })
  const end = await revision()
  const kept = [{ revision: 4, reason: 'counterSetBack', key: 'ids/last', changedAt: 5 }]
  for (const until of [4, end]) t.match(await undo.run({ prefix: 'k/', after: 3, until }), { undone: 0, kept })
  t.match(await undo.run({ prefix: '', after: 3, until: end }), { undone: 2 })
  t.same(await values(), ['open'])
  t.match(await undo.run({ prefix: 'ids/', after: end }), { undone: 0, kept: [{ reason: 'counterInUse' }] })
})

t.test('the increment of an undo is kept if a later undo has put back a record from before the span', async t => {
  const { sim, db, undo, revision, commit, values } = await startUndoTest()
  await commit(op.put('ids/last', '1'), op.put('k/1', 'open'))
  await sim.end(db.put('k/1', 'closed'))
  await undo.run({ prefix: '', after: 1 })
  const after = await revision()
  await undo.run({ prefix: '', after: 3 })
  const until = await revision()
  await undo.run({ prefix: 'k/', after: 2, until: 3 })
  t.match(await undo.run({ prefix: 'ids/', after, until }), { undone: 0, kept: [{ reason: 'counterInUse' }] })
  t.same(await values(), ['open'])
  t.equal((await sim.end(db.get('ids/last')))?.value, '1')
})

t.test('records from before the span keep no increment of the application', async t => {
  const { sim, db, undo } = await startUndoTest()
  for (const status of ['open', 'closed']) await sim.end(db.put('k/1', status))
  await sim.end(db.increment('ids/last'))
  await undo.run({ prefix: 'k/', after: 2, until: 3 })
  t.match(await undo.run({ prefix: 'ids/', after: 3, until: 4 }), { undone: 1 })
})

t.test('the increment of an undo can be taken back once the puts behind it are', async t => {
  const { sim, db, undo, revision } = await startUndoTest()
  await sim.end(db.increment('ids/last'))
  await undo.run({ prefix: '', after: 1 })
  const after = await revision()
  await undo.run({ prefix: '', after: 2 })
  const until = await revision()
  await sim.end(db.put('k/1', 'open'))
  await undo.run({ prefix: 'k/', after: until })
  t.match(await undo.run({ prefix: 'ids/', after, until }), { undone: 1 })
})

t.test('a receipt of an unknown format is refused', async t => {
  const { sim, db, undo } = await startUndoTest()
  await sim.end(db.put(receiptKey, 'x'))
  await t.rejects(undo.run({ prefix: '', after: 1 }), /cannot read what the undo at revision 2/)
})

t.test('writes that an undo has not seen do not count as taken back', async t => {
  const timeline = new KeyTimeline('key')
  const writes = [2, 3, 4].map(revision => {
    timeline.write(revision)
    return timeline.newest!
  })
  timeline.rewind(5, 2, 2)
  t.same(
    writes.map(({ isInEffect }) => isInEffect),
    [false, true, true]
  )
})

t.test('a stalled run does not bring back a key whose creation another run has taken back', async t => {
  for (const stallsAt of [1, 2]) {
    const { sim, db, undo, values } = await startUndoTest()
    await sim.end(db.put('k/a', 'created'))
    const { revision: until } = await sim.end(db.delete('k/a'))
    let commits = 0
    const stall = async (): Promise<void> => {
      if (++commits === stallsAt) await undo.start({ prefix: 'k/', after: 1, until }).result
    }
    const { report } = await sim.end(
      undo.start({ prefix: 'k/', after: until - 1, until }, { beforeCommit: stall }).result
    )
    t.match(report, { undone: 0, alreadyUndone: 1 })
    t.same(await values(), [])
    t.equal(await sim.end(db.get(receiptKey)), null)
  }
})

t.test('only the same command without an end adopts the end of an earlier run', async t => {
  const { undo, sim, db } = await startUndoTest()
  for (const key of ['other', 'k/a']) await sim.end(db.put(key, 'bad'))
  const command = { prefix: 'k/', after: 2 }
  await undo.run(command)
  const { revision: until } = await sim.end(db.put('k/b', 'later'))
  const preview = (terms: object) => sim.end(undo.start({ ...command, ...terms, isPreview: true }).result)
  t.match(await preview({}), { until: 3, isRepeated: true, report: { undone: 0, alreadyUndone: 1 } })
  for (const terms of [{ until }, { after: 1 }, { from: 'k' }, { to: 'l' }])
    t.match(await preview(terms), { until, isRepeated: false, report: { undone: 1 } })
  t.match(await preview({ from: 'k/a', to: 'k/b' }), { report: { undone: 0, alreadyUndone: 1 } })
  for (const terms of [{ until: until + 1 }, { after: until + 1 }])
    await t.rejects(preview(terms), /does not exist yet/)
  await t.rejects(preview({ revisions: new Set([2, 3]) }), /revision 2 is not among/)
})

t.test('a run closes its watches', async t => {
  const { sim, db: application, undo } = await startUndoTest()
  await sim.end(application.put('k/a', 'bad'))
  const { db } = undo.connect()
  const calls = t.capture(db, 'watch', db.watch.bind(db))
  await sim.end(undoWrites(db, { from: '', to: null, after: 1, isPreview: false, now: () => sim.now }))
  await sim.end(application.put('k/a', 'later'))
  const watches = calls().map(call => (call as { returned: AsyncIterable<unknown> }).returned)
  t.match(await sim.end(watches.at(-1)![Symbol.asyncIterator]().next()), { done: true })
})

t.test('an undo reports a commit before it reads on, because that read may fail', async t => {
  const { sim, db: application, undo } = await startUndoTest()
  await sim.end(application.put('k/a', 'bad'))
  const { db } = undo.connect()
  const onCommit = (): void => void db.close()
  const terms = { from: '', to: null, after: 1, isPreview: false, now: () => sim.now, onCommit }
  t.match(await sim.rejection(undoWrites(db, { ...terms, progress: () => t.fail('no batch ends') })), {
    code: 'STOPPED'
  })
  t.equal(await sim.end(application.get('k/a')), null)
})
