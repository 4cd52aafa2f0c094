// `undo --writes` with jobs that were added, moved, replaced or removed.
import { t } from 'tap'
import { type ActiveJob, createQueue } from '../../lib/queue/queue.ts'
import type { UndoReport } from '../../lib/undo/writes/undo-report.ts'
import { isDifference } from '../../lib/undo/writes/undo-rule.ts'
import { startUndoTest } from './simulated-undo.ts'

const differencesOf = ({ kept, untouchedJobs }: UndoReport) => [...kept, ...untouchedJobs.filter(isDifference)]

async function start() {
  const test = await startUndoTest()
  const { sim, db, undo, revision } = test
  const queue = createQueue<string>(db.namespace('shop/'), 'mail')
  const ran: string[] = []
  /** Returns the selection of what `calls` has written. */
  const mistake = async (...calls: (() => Promise<unknown>)[]) => {
    const after = await revision()
    for (const call of calls) await sim.end(call())
    return { prefix: '', after, until: await revision() }
  }
  /** Starts a worker whose jobs run until the returned function is called. */
  const work = async (): Promise<() => Promise<void>> => {
    let end: () => void
    const ended = new Promise<void>(resolve => (end = resolve))
    const worker = queue.work(({ data }) => {
      ran.push(data)
      return ended
    })
    await sim.rest(500)
    return async () => {
      end()
      await sim.rest(2_500)
      await sim.end(worker.stop())
    }
  }
  const drain = async (): Promise<string[]> => {
    await (await work())()
    return ran
  }
  const reasons = async (terms: Parameters<typeof undo.run>[0]): Promise<string[]> =>
    (await undo.run(terms)).untouchedJobs.map(({ reason }) => reason)
  return { ...test, queue, ran, mistake, work, drain, reasons, get: (id: string) => sim.end(queue.get(id)) }
}

t.test('a removed or moved job returns with its data, time and options', async t => {
  const { sim, undo, queue, mistake, get } = await start()
  for (const [id, options] of Object.entries({ plain: {}, 'grouped é': { group: 'g' }, urgent: { priority: 3 } })) {
    await sim.end(queue.add('good', { id, delay: '1h', ...options }))
    const job = await get(id)
    for (const call of [
      () => queue.remove(id),
      () => queue.runNow(id),
      () => queue.add('bad', { id, replace: true })
    ]) {
      t.match(await undo.run(await mistake(call)), { returnedJobs: { length: 1 }, removedJobs: { length: 0 } })
      t.strictSame(await get(id), job)
    }
  }
  t.same(await sim.end(queue.counts()), { waiting: 0, delayed: 3, active: 0, dead: 0 })
})

t.test('an ordered group gets its jobs back in their order, after a worker has closed it', async t => {
  const { sim, undo, queue, mistake, drain } = await start()
  const ids = ['a', 'b', 'c', 'd']
  for (const id of ids) await sim.end(queue.add(id, { id, group: { name: 'g', concurrency: 1 } }))
  const terms = await mistake(...ids.map(id => () => queue.remove(id)))
  await drain()
  await undo.run(terms)
  t.same(await drain(), ids)
})

t.test('an ordered group waits again for a retry that returns', async t => {
  const { sim, undo, queue, mistake, drain } = await start()
  for (const id of ['a', 'b']) await sim.end(queue.add(id, { id, group: { name: 'g', concurrency: 1 } }))
  const worker = queue.work(job => job.postpone('1h'))
  await sim.rest(500)
  await sim.end(worker.stop())
  await undo.run(await mistake(() => queue.remove('a')))
  t.same(await drain(), [])
  await sim.end(queue.runNow('a'))
  t.same(await drain(), ['a', 'b'])
})

t.test('a deleted queue returns with its pause, but a pause of its own stays', async t => {
  const { sim, db, undo, queue, mistake, drain } = await start()
  await sim.end(queue.add('a'))
  await undo.run(
    await mistake(
      () => queue.pause(),
      () => db.deleteRange({ prefix: 'shop/' })
    )
  )
  t.same(await drain(), [])
  await sim.end(queue.resume())
  t.same(await drain(), ['a'])
})

t.test('a job that is claimed between the decision and the commit stays whole', async t => {
  const { undo, queue, mistake, get } = await start()
  const terms = await mistake(() => queue.add('a', { id: 'a' }))
  const claim = (): Promise<void> => new Promise(resolve => queue.work(() => new Promise(() => resolve())))
  t.match(await undo.run(terms, { beforeCommit: claim }), { undone: 0, untouchedJobs: [{ reason: 'ran' }] })
  t.match(await get('a'), { state: 'active' })
})

t.test('a job that is added between the decision and the commit is not overwritten', async t => {
  const { sim, undo, queue, mistake, drain } = await start()
  await sim.end(queue.add('old', { id: 'a' }))
  const terms = await mistake(() => queue.remove('a'))
  let commits = 0
  const add = async (): Promise<unknown> => ++commits === 2 && queue.add('new', { id: 'a' })
  t.match(await undo.run(terms, { beforeCommit: add }), { untouchedJobs: [{ reason: 'changed' }] })
  t.same(await drain(), ['new'])
})

t.test('a stalled run does not bring back a job whose addition another run has taken back', async t => {
  const { undo, queue, mistake, get } = await start()
  const terms = await mistake(
    () => queue.add('a', { id: 'a' }),
    () => queue.remove('a')
  )
  await undo.run({ ...terms, after: terms.until - 1 }, { beforeCommit: () => undo.start(terms).result })
  t.equal(await get('a'), null)
})

t.test('a due job does not appear between the undo of its removal and that of its addition', async t => {
  const { db, undo, queue, mistake, work, ran } = await start()
  const terms = await mistake(
    () => queue.add('a', { id: 'a' }),
    () => db.put('k/a', ''),
    () => queue.remove('a')
  )
  await work()
  let batches = 0
  const { undone, removedJobs, returnedJobs } = await undo.run({ ...terms, progress: () => batches++ })
  t.same([undone, batches, removedJobs, returnedJobs, ran], [3, 1, [], [], []])
})

t.test('a job that a worker has only promoted is removed', async t => {
  const { sim, undo, queue, mistake, work, get } = await start()
  await sim.end(queue.group('g').pause())
  const terms = await mistake(() => queue.add('a', { id: 'a', group: 'g', delay: 100 }))
  await work()
  t.match(await undo.run(terms), { removedJobs: { length: 1 } })
  t.equal(await get('a'), null)
})

t.test('a cancelled, completed or dead job never returns, and the job that has taken its id goes', async t => {
  const { sim, db, queue, mistake, work, reasons, get } = await start()
  for (const id of ['cancelled', 'completed']) await sim.end(queue.add(id, { id, remember: '1h' }))
  const addAgain = (id: string) => () =>
    db.transact(async tx => {
      await tx.in(queue).remove(id, { force: true })
      tx.in(queue).add('bad', { id, delay: '1h' })
    })
  const finish = await work()
  t.same(await reasons(await mistake(addAgain('cancelled'))), ['ran'])
  await finish()
  t.same(await reasons(await mistake(addAgain('completed'))), ['forgotten'])
  await sim.end(queue.add('dead', { id: 'dead' }))
  const worker = queue.work(() => Promise.reject(new Error('fails')), { attempts: 1, onError: () => {} })
  await sim.rest(500)
  await sim.end(worker.stop())
  t.same(await reasons(await mistake(() => queue.retry('dead'))), [])
  t.match(await get('dead'), { state: 'dead' })
  t.same(await reasons(await mistake(() => queue.remove('dead'))), ['ran'])
  t.same(await sim.end(queue.counts()), { waiting: 0, delayed: 0, active: 0, dead: 0 })
})

t.test('the replacement of a running job is taken back before and after it has taken over', async t => {
  for (const hasEnded of [false, true]) {
    for (const kind of ['added', 'overwritten', 'removed']) {
      const { sim, undo, queue, mistake, work, drain } = await start()
      await sim.end(queue.add('first', { id: 'a' }))
      const finish = await work()
      if (kind !== 'added') await sim.end(queue.add('good', { id: 'a', replace: true }))
      await sim.end(queue.pause())
      const terms = await mistake(() =>
        kind === 'removed' ? queue.remove('a') : queue.add('bad', { id: 'a', replace: true })
      )
      if (hasEnded) await finish()
      const report = await undo.run(terms)
      const differences = differencesOf(report).map(({ reason }) => reason)
      t.same([report.undone, differences], [1, hasEnded && kind === 'added' ? ['forgotten'] : []])
      if (!hasEnded) await finish()
      await sim.end(queue.resume())
      t.same(await drain(), kind === 'added' ? ['first'] : ['first', 'good'], `${kind}, ended: ${hasEnded}`)
    }
  }
})

t.test('a removed replacement returns unless the later removal of the job that has run stays', async t => {
  for (const hasEnded of [false, true]) {
    for (const isChosen of [false, true]) {
      const { sim, queue, mistake, work, drain, reasons } = await start()
      await sim.end(queue.add('first', { id: 'a', remember: '1h' }))
      const finish = await work()
      await sim.end(queue.add('good', { id: 'a', replace: true }))
      await sim.end(queue.pause())
      const first = await mistake(() => queue.remove('a'))
      if (hasEnded) await finish()
      const { until } = await mistake(() => queue.remove('a', { force: true }))
      const found = await reasons(isChosen ? { ...first, until } : first)
      if (isChosen) t.strictSame(await reasons({ ...first, until }), found, 'a second run reports the same')
      if (!hasEnded) await finish()
      await sim.end(queue.resume())
      const expected = isChosen ? [['ran'], ['first', 'good']] : [['removed'], ['first']]
      t.strictSame([found, await drain()], expected, `ended: ${hasEnded}, chosen: ${isChosen}`)
    }
  }
})

t.test('a job whose retry a replacement has prevented is a difference, until it is added again', async t => {
  const { sim, undo, queue, mistake, reasons, get, drain } = await start()
  const fails = () => Promise.reject(new Error('no'))
  const ends: Record<string, (job: ActiveJob<string>) => unknown> = {
    completes: job => job.complete(() => {}),
    fails,
    dies: fails,
    postpones: job => job.postpone('1h'),
    'is handed back': () => new Promise(() => {}),
    'is followed by a run': fails
  }
  for (const [id, end] of Object.entries(ends)) {
    await sim.end(queue.add('good', { id }))
    let proceed: (value?: unknown) => void
    const handle = (job: ActiveJob<string>) => new Promise(resolve => (proceed = resolve)).then(() => end(job))
    const worker = queue.work(handle, { attempts: id === 'dies' ? 1 : 2, onError() {} })
    await sim.rest(300)
    const replace = () => queue.add('bad', { id, replace: true })
    const terms = await mistake(replace, replace)
    proceed!()
    await sim.end(worker.stop({ timeout: 300 }))
    if (id === 'is followed by a run') await drain()
    const preview = await undo.run({ ...terms, after: terms.until - 1, isPreview: true })
    t.same(differencesOf(preview), [], 'the first replacement would have had the same effect')
    const expected = [id === 'completes' ? 'forgotten' : 'displaced']
    t.same([await reasons(terms), await reasons(terms), await get(id)], [expected, expected, null], id)
    if (id === 'is followed by a run') continue
    await sim.end(queue.add('good', { id, delay: '1h' }))
    t.same(await reasons(terms), ['ran'])
  }
})

t.test('the id of a completed job is a difference exactly if the undo lets a duplicate run', async t => {
  for (const remember of [0, '1h'] as const) {
    for (const kind of ['replaced', 'replaced twice', 'replaced during its run', 'replaced and run', 'removed']) {
      const { sim, undo, queue, mistake, work, drain, revision } = await start()
      await sim.end(queue.add('good', { id: 'a', remember }))
      const finish = await work()
      if (kind !== 'replaced during its run') await finish()
      const replace = () => queue.add('bad', { id: 'a', replace: true, delay: kind === 'replaced and run' ? 0 : '5m' })
      const span = await mistake(kind === 'removed' ? () => queue.remove('a') : replace)
      if (kind === 'replaced twice') await sim.end(replace())
      if (kind === 'replaced during its run') await finish()
      const terms = { ...span, until: await revision() }
      await drain()
      const found: string[][] = []
      for (const isPreview of [true, false, false])
        found.push(differencesOf(await undo.run({ ...terms, isPreview })).map(({ reason }) => reason))
      const { added } = await sim.end(queue.add('duplicate', { id: 'a' }))
      const expected = added && remember !== 0 ? ['forgotten'] : []
      t.strictSame(found, [expected, expected, expected], `${kind}, remember: ${remember}`)
    }
  }
})

t.test('a job that was replaced in its place returns to it', async t => {
  const { sim, undo, queue, mistake, drain } = await start()
  const group = { name: 'g', concurrency: 1 }
  for (const id of ['a', 'b', 'c']) await sim.end(queue.add(id, { id, group }))
  await undo.run(await mistake(() => queue.add('bad', { id: 'b', group, replace: true })))
  t.same(await drain(), ['a', 'b', 'c'])
})

t.test('a schedule returns, and goes only with the record for which it was declared', async t => {
  const { db, queue, mistake, reasons, get, sim, work } = await start()
  const daily = { cron: '0 8 * * *', timeZone: 'UTC' }
  const withRecord = () => db.transact(tx => void [tx.put('k/venue', ''), tx.in(queue).schedule('a', 'bad', daily)])
  t.same([await reasons(await mistake(withRecord)), await get('a')], [[], null])
  t.same(await reasons(await mistake(() => queue.schedule('a', 'good', daily))), ['schedule'])
  const schedule = await get('a')
  for (const call of [withRecord, () => db.transact(tx => tx.in(queue).unschedule('a'))])
    t.same([await reasons(await mistake(call)), await get('a')], [[], schedule])

  const changed = await mistake(withRecord)
  await sim.end(queue.runNow('a'))
  await work()
  t.same(await reasons(changed), ['schedule'], 'its wrong data stay, although it has run')
  t.same(await reasons(await mistake(() => queue.unschedule('a'))), ['incomplete'])
})

t.test('more groups than one transaction can wake return in pages', async t => {
  const { sim, db, undo, queue, mistake } = await start()
  await sim.end(Promise.all(Array.from({ length: 400 }, (_, at) => queue.add('', { group: `g${at}` }))))
  const terms = await mistake(() => db.deleteRange({ prefix: 'shop/' }))
  t.match(await undo.run({ ...terms, isPreview: true }), { kept: [{ reason: 'tooLarge' }] })
  t.match(await undo.run({ ...terms, isPaged: true }), { undone: 1, returnedJobs: { length: 400 } })
  t.match(await sim.end(queue.counts()), { waiting: 400 })
})

t.test('a later change of a job is a difference until that job is removed', async t => {
  const { sim, undo, queue, mistake } = await start()
  const terms = await mistake(() => queue.add('bad', { id: 'a' }))
  await sim.end(queue.add('later', { id: 'a', replace: true }))
  t.match(differencesOf(await undo.run(terms)), { length: 1, 0: { reason: 'changed' } })
  await sim.end(queue.remove('a'))
  const report = await undo.run(terms)
  t.match(report.untouchedJobs, [{ reason: 'removed' }])
  t.same(differencesOf(report), [])
})
