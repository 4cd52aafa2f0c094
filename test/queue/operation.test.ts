// Listing, counting and changing the jobs of a queue, in virtual time.
import t from 'tap'
import type { JobPage, JobState } from '../../lib/queue/queue.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const kinds = { plain: {}, urgent: { priority: 5 }, grouped: { group: 'g' } }

async function idsOf({ sim, queue }: SimQueue, state: JobState): Promise<string[]> {
  const ids: string[] = []
  for (let cursor: string | null = ''; cursor !== null; ) {
    const page: JobPage<unknown> = await sim.end(queue.list(state, { limit: 2, cursor }))
    ids.push(...page.jobs.map(job => (job.state === state ? job.id : 'wrong state')))
    cursor = page.cursor
  }
  return ids.toSorted()
}

/** One job of each kind in each state. The worker has no free slot. */
async function fillAllStates(q: SimQueue): Promise<void> {
  const addAll = (state: string, delay = 0) =>
    q.sim.end(
      Promise.all(
        Object.entries(kinds).map(([kind, options]) =>
          q.queue.add(state, { id: `${state} ${kind}`, delay, ...options })
        )
      )
    )
  q.work(({ data }) => (data === 'dead' ? Promise.reject(new Error('no')) : never), { attempts: 1, concurrency: 3 })
  await addAll('dead')
  await q.untilStarted(3)
  await addAll('active')
  await q.untilStarted(6)
  await addAll('waiting', 100)
  await addAll('delayed', 3_600_000)
  await q.sim.rest(200)
}

void t.test('jobs of each kind are listed, counted and emptied by their state', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await fillAllStates(q)
  for (const state of ['waiting', 'delayed', 'active', 'dead'] as const) {
    t.same(await idsOf(q, state), [`${state} grouped`, `${state} plain`, `${state} urgent`])
    for (const kind of Object.keys(kinds)) t.match(await sim.end(queue.get(`${state} ${kind}`)), { state })
  }
  t.match(await sim.end(queue.stats()), { waiting: 3, delayed: 3, active: 3, dead: 3, paused: false })
  t.equal(await sim.end(queue.runNow('waiting plain')), false)
  for (const kind of Object.keys(kinds)) t.equal(await sim.end(queue.runNow(`delayed ${kind}`)), true)
  t.same(await sim.end(Promise.all([queue.retryAll(), queue.retryAll()])).then(([a, b]) => a + b), 3)
  t.same(await sim.end(queue.counts()), { ...noJobs, waiting: 9, active: 3 })
  t.equal(await sim.end(queue.empty()), 9)
  t.same(await sim.end(queue.counts()), { ...noJobs, active: 3 })
  t.equal((await q.keys()).filter(key => key.startsWith('job/')).length, 3)
})

void t.test('retryAll and empty handle more jobs than one batch, and leave later ones', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await sim.end(Promise.all(Array.from({ length: 450 }, (_, at) => queue.add(at))))
  q.work(() => Promise.reject(new Error('no')), { attempts: 1, concurrency: 100 })
  await q.untilStarted(450)
  t.equal(await sim.end(queue.retryAll()), 450)
  await q.untilStarted(900)
  t.same([q.runs.length, await sim.end(queue.empty()), await sim.end(queue.empty(['dead']))], [900, 0, 450])
  t.same(await q.keys(), [])
})

void t.test('the age is that of the oldest waiting job, wherever it waits', async t => {
  for (const options of [{}, { priority: 1 }, { group: 'z' }, { group: 'a', priority: 1 }, { group: 'a', delay: 1 }]) {
    const { sim, queue } = await SimQueue.start(t)
    t.equal((await sim.end(queue.stats())).oldestWaitingMs, 0)
    await sim.end(queue.add(0, options))
    await sim.rest(5000)
    const others = [{ priority: 9 }, { group: 'a', priority: 9 }, { delay: '1h' }]
    await sim.end(Promise.all(others.flatMap(each => Array.from({ length: 70 }, () => queue.add(0, each)))))
    const { oldestWaitingMs } = await sim.end(queue.stats())
    t.ok(oldestWaitingMs >= 4999 && oldestWaitingMs < 5500, `${JSON.stringify(options)}: ${oldestWaitingMs} ms`)
  }
})

void t.test('a paused queue starts no job, also none that a worker has read ahead', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await sim.end(Promise.all([queue.add(1), queue.add(2), queue.add(3, { group: 'g' })]))
  q.work(() => q.runs.length === 1 && queue.pause())
  await sim.rest(20_000)
  t.match([q.runs.length, await sim.end(queue.stats())], [1, { waiting: 2, active: 0, paused: true }])
  await sim.end(queue.resume())
  await q.untilStarted(3, 500)
  await sim.end(queue.resume())
  t.same([await q.keys(), q.errors], [[], []])
})

void t.test('a transaction removes a job with its other writes or not at all, and may add its id again', async t => {
  const { sim, queue, db } = await SimQueue.start(t)
  await sim.end(queue.add('old', { id: 'a', delay: '1h' }))
  await sim.rejection(db.transact(async tx => (await tx.in(queue).remove('a')) && Promise.reject(new Error('no'))))
  t.match(await sim.end(queue.get('a')), { data: 'old' })
  const replacing = db.transact(async tx => {
    const removed = [await tx.in(queue).remove('a'), await tx.in(queue).remove('a')]
    tx.in(queue).add('new', { id: 'a' })
    tx.in(queue).add('newer', { id: 'a' })
    return removed
  })
  t.same(await sim.end(replacing), [true, false])
  t.match(await sim.end(queue.get('a')), { data: 'new', state: 'waiting' })
  t.same(await sim.end(queue.counts()), { ...noJobs, waiting: 1 })
})

void t.test('force removes an active job: its signal aborts, it cannot complete, and its group goes on', async t => {
  for (const options of [{}, { group: { name: 'g', concurrency: 1 } }]) {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    await sim.end(Promise.all(['a', 'b'].map(id => queue.add(id, { id, remember: 0, ...options }))))
    const { db } = q.work(({ id }) => id === 'a' && never)
    await q.untilStarted(1)
    t.same([await sim.end(queue.remove('a')), await sim.end(queue.remove('a', { force: true }))], [false, true])
    await q.untilStarted(2, 500)
    const { job } = q.runs[0]!
    t.match(job.signal.reason, { message: /was removed/ })
    t.match(await sim.rejection(job.complete(tx => tx.in(db).put('k', ''))), { code: 'FENCED' })
    await sim.rest(12_000)
    t.same([await q.keys(), q.errors], [[], []])
  }
})

void t.test('invalid arguments are refused with the name of the option', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const adds = [
    [{ priority: 101 }, /priority/],
    [{ priority: -1 }, /priority/],
    [{ group: '' }, /group/],
    [{ group: null }, /group/],
    [{ group: { name: 'a\0b' } }, /group/],
    [{ group: { name: 'a', concurrency: 0 } }, /concurrency of a group/],
    [{ group: { name: 'a', rate: 5 } }, /rate must/],
    [{ group: { name: 'a', rate: { max: 5 } } }, /rate\.per/],
    [{ every: '1m' }, /requires an `id`/],
    [{ id: 'a', every: 0 }, /every/],
    [{ id: 'a', every: '1m', keepResult: '1m' }, /keepResult/],
    [{ keepResult: 5 }, /keepResult/],
    [{ id: 'a', remember: 60 }, /remember/],
    [{ at: '2030-01-01' }, /parse a string/]
  ] as const
  for (const [options, message] of adds)
    t.match(await sim.rejection(queue.add(1, options as never)), { code: 'BAD_REQUEST', message })
  const calls = [
    () => queue.list('done' as never),
    () => queue.list('dead', { cursor: '%' }),
    () => queue.list('dead', { limit: 0 }),
    () => queue.empty(['active'] as never),
    () => queue.empty('dead' as never)
  ]
  for (const call of calls) t.match(await sim.rejection(call()), { code: 'BAD_REQUEST' })
})
