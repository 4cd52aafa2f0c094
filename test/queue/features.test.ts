// Priorities, groups, postponed and repeating jobs, results, errors and `onDead`, in virtual time.
import t from 'tap'
import { createQueue, type JobInfo, type JobTransaction } from '../../lib/queue/queue.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const fail = (): Promise<never> => Promise.reject(new Error('no'))
const numbers = (length: number): number[] => Array.from({ length }, (_, at) => at)

void t.test('urgent jobs pass a backlog, also delayed ones, retries and those of groups', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await sim.end(Promise.all(numbers(100).flatMap(() => [queue.add('bulk'), queue.add('bulk', { delay: 1 })])))
  await sim.end(Promise.all([1, 9, 5].map(priority => queue.add(priority, { priority }))))
  await sim.end(Promise.all([queue.add('bulk', { group: 'g' }), queue.add(7, { group: 'g', priority: 7 })]))
  await sim.end(queue.add('late', { priority: 1, delay: 3000 }))
  q.work(({ data, attempt }, { sleep }) => (data === 'late' && attempt === 1 ? fail() : sleep(300)))
  await sim.rest(6000)
  t.same(q.started.slice(0, 4), [9, 7, 5, 1])
  t.equal(q.started.filter(data => data === 'late').length, 2)
})

void t.test('a delayed job does not wait for a backlog that came after its time', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('delayed', { delay: 50 }))
  await q.sim.rest(100)
  await q.sim.end(Promise.all(numbers(100).map(at => q.queue.add(at))))
  q.work()
  await q.untilStarted(101)
  t.same(q.started, ['delayed', ...numbers(100)])
})

void t.test('an ordered group keeps its order through failures, postponements, stops and crashes', async t => {
  const q = await SimQueue.start(t)
  const group = { name: 'g', concurrency: 1 }
  await q.sim.end(q.db.transact(tx => numbers(10).map(at => tx.in(q.queue).add(at, { group }))))
  const seen = new Set<unknown>()
  for (const _ of numbers(3)) {
    const { worker } = q.work(
      (job, { crash }) => {
        if (job.data === 8) return fail()
        if (seen.has(job.data) || !seen.add(job.data)) return null
        if (job.data === 1) return fail()
        if (job.data === 3) return job.postpone(500)
        if (job.data === 5) return worker.stop({ timeout: 0 }).then(() => never)
        return job.data === 6 ? crash() : null
      },
      { concurrency: 4, attempts: 2, ttl: '1s', backoff: 200 }
    )
  }
  await q.untilStarted(15)
  t.same(q.started, [0, 1, 1, 2, 3, 3, 4, 5, 5, 6, 6, 7, 8, 8, 9])
  await q.sim.end(q.queue.empty(['dead']))
  t.same(await q.keys(), [])
})

void t.test('an ordered group goes on when the retry that it waits for is removed or run now', async t => {
  for (const change of ['remove', 'runNow', 'empty'] as const) {
    const q = await SimQueue.start(t)
    const group = { name: 'g', concurrency: 1 }
    await q.sim.end(Promise.all(['a', 'b'].map(id => q.queue.add(id, { id, remember: 0, group }))))
    q.work(() => q.runs.length === 1 && fail(), { backoff: '1h' })
    await q.sim.rest(2000)
    t.same(await q.sim.end(q.queue.counts()), { ...noJobs, waiting: 1, delayed: 1 })
    await q.sim.end<unknown>(change === 'empty' ? q.queue.empty(['delayed']) : q.queue[change]('a'))
    await q.sim.rest(500)
    t.same([q.started, await q.keys()], [change === 'runNow' ? ['a', 'a', 'b'] : ['a', 'b'], []])
  }
})

void t.test('a group does not miss a job that is added or ends during its turn', async t => {
  const q = await SimQueue.start(t)
  const group = { name: 'g', concurrency: 1 }
  q.work(({ data }, { sleep }) => sleep(data as number), { concurrency: 2 })
  for (const gapMs of numbers(40)) {
    void q.queue.add(10, { group })
    await q.sim.rest(gapMs)
    void q.queue.add(0, { group })
    await q.untilStarted(2 * gapMs + 2, 500)
  }
  t.same(await q.keys(), [])
})

void t.test('the concurrency and the rate of a group hold across workers, and are used', async t => {
  const q = await SimQueue.start(t)
  const groups = [
    { name: 'narrow', concurrency: 3 },
    { name: 'slow', rate: { max: 5, per: '1s' } }
  ]
  const narrow = { now: 0, most: 0 }
  let release = (): void => {}
  const released = new Promise<void>(resolve => (release = resolve))
  for (const _ of numbers(3)) {
    q.work(
      async ({ data }) => {
        if (data !== 'narrow') return
        narrow.most = Math.max(narrow.most, ++narrow.now)
        await released
        narrow.now--
      },
      { concurrency: 4 }
    )
  }
  for (const _ of numbers(20)) await q.sim.end(Promise.all(groups.map(group => q.queue.add(group.name, { group }))))
  // The narrow group stays full until all jobs of the slow one have started, while other slots are free.
  await q.untilStarted(23, 4000)
  release()
  await q.untilStarted(40, 4000)
  const times = q.runs.filter(({ job }) => job.data === 'slow').map(({ at }) => at)
  const shortest = Math.min(...times.slice(5).map((time, at) => time - times[at]!))
  t.ok(narrow.most === 3 && shortest > 950, `${narrow.most} at a time, and six starts in ${shortest} ms`)
  await q.sim.rest(3000)
  t.same([await q.keys(), q.errors], [[], []])
})

void t.test('groups take turns with each other and with other jobs, and a full one costs nothing', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  for (const group of [
    { name: 'full', concurrency: 1 },
    { name: 'limited', rate: { max: 1, per: '1h' } },
    { name: 'large' },
    undefined
  ])
    await sim.end(Promise.all(numbers(100).map(() => queue.add(group?.name ?? 'plain', { group }))))
  await sim.end(queue.add('small', { group: 'small' }))
  q.work(({ data }, { sleep }) => (data === 'full' ? never : sleep(1)), { concurrency: 2, ttl: '1h' })
  await q.untilStarted(203)
  t.ok(q.started.indexOf('small') < 12, `the small group is number ${q.started.indexOf('small')}`)
  t.ok(q.started.slice(0, 80).filter(data => data === 'large').length > 4)
  const reads = sim.cluster.nodes[0]!.node!.counters.reads
  await sim.rest(5000)
  t.same([sim.cluster.nodes[0]!.node!.counters.reads - reads, q.runs.length], [0, 203])
})

void t.test('a postponed job keeps its id and its attempts', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x', { id: 'x' }))
  q.work(job => q.runs.length < 4 && job.postpone(q.runs.length === 1 ? '2s' : -5), { attempts: 1 })
  await q.untilStarted(1)
  t.match(await q.sim.end(q.queue.get('x')), { state: 'delayed', failures: 0 })
  await q.untilStarted(4)
  t.same([q.runs.map(({ job }) => job.attempt), q.errors], [[1, 1, 1, 1], []])
  t.ok(q.runs[1]!.at - q.runs[0]!.at >= 1999)
  t.match(await q.sim.rejection(q.runs[0]!.job.complete(() => {})), { message: /after `postpone`/ })
})

void t.test('a job that adds its own id runs again if that is free, and fails if it is remembered', async t => {
  for (const remember of [0, '1h']) {
    const q = await SimQueue.start(t)
    const options = { id: 'x', remember, group: { name: 'g', concurrency: 1 } }
    await q.sim.end(q.queue.add(0, options))
    q.work(
      (job, { db }) =>
        job.complete(tx => q.runs.length < 3 && tx.in(createQueue(db, 'jobs')).add(q.runs.length, options)),
      { attempts: 1 }
    )
    await q.sim.rest(1000)
    t.same(q.started, remember === 0 ? [0, 1, 2] : [0])
    t.equal(String(q.errors).includes('cannot add its own id'), remember !== 0)
  }
})

void t.test('a result can be awaited before and after the end of its job, and expires', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const ids = ['returned', 'completed', 'nothing', 'failed', 'invalid', 'removed']
  await sim.end(Promise.all(ids.map(id => queue.add(id, { id, keepResult: '5s' }))))
  t.match(await sim.rejection(queue.result('returned', { wait: 100 })), { code: 'TIMED_OUT' })
  const early = Promise.all(ids.map(id => queue.result(id)))
  await sim.end(queue.remove('removed'))
  q.work(
    job => {
      if (job.id === 'completed') return job.complete(() => 2).then(() => 'ignored')
      return job.id === 'failed' ? fail() : { returned: { sum: 1 }, invalid: 1n }[job.id]
    },
    { attempts: 1 }
  )
  const expected = [
    { state: 'completed', value: { sum: 1 } },
    { state: 'completed', value: 2 },
    { state: 'completed', value: undefined },
    { state: 'dead', error: 'Error: no' },
    { state: 'completed', value: undefined, error: /its result cannot be stored/ },
    null
  ]
  t.match(await sim.end(early), expected)
  t.match(await sim.end(Promise.all(ids.map(id => queue.result(id)))), expected)
  await sim.rest(6000)
  t.equal(await sim.end(queue.result('returned')), null)
})

void t.test('onDead writes with each kind of death, and a failing one does not prevent it', async t => {
  const q = await SimQueue.start(t)
  const ids = ['thrown', 'timed out', 'crashed', 'hook throws', 'hook hangs']
  await q.sim.end(Promise.all(ids.map(id => q.queue.add(id, { id }))))
  for (const _ of numbers(3)) {
    const onDead = (tx: JobTransaction, { id, data, error }: JobInfo<unknown>): unknown => {
      tx.in(db).put(`failed/${String(data)}`, error!)
      return id === 'hook throws' ? fail() : id === 'hook hangs' ? never : null
    }
    const { db } = q.work(({ id }, { crash }) => (id === 'crashed' ? crash() : id === 'timed out' ? never : fail()), {
      attempts: 1,
      losses: 1,
      timeout: 500,
      ttl: '2s',
      onDead
    })
    await q.sim.rest(3000)
  }
  const written = await q.sim.end(q.db.namespace('failed/').range().toArray())
  t.match(written, [{ key: 'crashed', version: 1, value: /worker died/ }, { key: 'thrown' }, { key: 'timed out' }])
  const { jobs } = await q.sim.end(q.queue.dead())
  t.same([written.length, jobs.length], [3, 5])
  t.match(jobs[2], { error: 'Error: no; then onDead failed: Error: no' })
})

void t.test('a repeating job keeps its times through a dead run, skips missed ones, and ends when removed', async t => {
  const q = await SimQueue.start(t)
  const first = Math.ceil(q.sim.now) + 1000
  await q.sim.end(q.queue.add('tick', { id: 'tick', every: '1s', at: first }))
  q.work((job, { sleep }) => [fail, () => sleep(2500), () => job.complete(() => {})][q.runs.length - 1]?.(), {
    attempts: 1
  })
  await q.untilStarted(5)
  t.same(
    q.runs.map(({ at }) => Math.floor((at - first) / 200) / 5),
    [0, 1, 4, 5, 6]
  )
  t.match(await q.sim.end(q.queue.get('tick')), { state: 'delayed', every: 1000, failures: 0 })
  t.match((await q.sim.end(q.queue.dead())).jobs, [{ id: /^tick@\d+$/, data: 'tick' }])
  t.same(await q.sim.end(Promise.all([q.queue.remove('tick'), q.queue.retryAll()])), [true, 1])
  await q.sim.rest(3000)
  t.same([q.runs.length, await q.sim.end(q.queue.counts())], [6, noJobs])
})

void t.test('a dead job has the causes and the stack of its error, whatever was thrown', async t => {
  const q = await SimQueue.start(t)
  const circular: { cause?: unknown } = new Error('round')
  circular.cause = circular
  const thrown = [
    [new TypeError('x'.repeat(5000), { cause: new AggregateError([new Error('ECONNREFUSED')]) }), /ECONNREFUSED$/],
    [{ status: 429, message: 'slow down' }, /slow down.*429/],
    [circular, /^Error: round$/],
    [undefined, /^undefined$/],
    [Object.defineProperty(new Error('sly'), 'cause', { get: () => JSON.parse('{') as unknown }), /sly/]
  ] as const
  await q.sim.end(Promise.all(thrown.map((_, at) => q.queue.add(at, { id: String(at) }))))
  q.work(({ data }) => Promise.reject(thrown[data as number]![0]), { attempts: 1 })
  await q.untilStarted(thrown.length)
  const { jobs } = await q.sim.end(q.queue.dead())
  for (const [at, [, error]] of thrown.entries()) t.match(jobs[at], { error })
  t.match(jobs[2], { stack: /features\.test/ })
})

void t.test('a computed time that has passed means now, and seconds since 1970 are refused', async t => {
  const q = await SimQueue.start(t)
  const now = Date.UTC(2030, 0)
  const queue = q.producer(now)
  t.match(await q.sim.rejection(queue.add(0, { at: now / 1000 + 60 })), { message: /looks like seconds/ })
  await q.sim.end(Promise.all([{ delay: -3 }, { delay: '0s' }, { at: now - 5 }].map(options => queue.add(0, options))))
  q.work(({ attempt }) => attempt === 1 && fail(), { backoff: () => -20 })
  await q.untilStarted(6, 1000)
  t.same(await q.sim.end(queue.counts()), noJobs)
})

void t.test('a group does not wait for the rate of a job that is removed', async t => {
  for (const isAddedFirst of [true, false]) {
    const q = await SimQueue.start(t)
    const group = { name: 'g', rate: { max: 1, per: '1h' } }
    await q.sim.end(Promise.all(['a', 'b'].map(id => q.queue.add(id, { id, group }))))
    if (isAddedFirst) await q.sim.end(q.queue.add('c', { group: 'g' }))
    q.work()
    await q.untilStarted(1)
    await q.sim.end(q.queue.remove('b'))
    if (!isAddedFirst) await q.sim.end(q.queue.add('c', { group: 'g' }))
    await q.untilStarted(2, 1000)
    t.same(q.started, ['a', 'c'])
  }
})

void t.test('runNow adds a run to a repeating job, and leaves its plan', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add(1, { id: 'r', every: '1h', delay: '1h' }))
  const { time } = (await q.sim.end(q.queue.get('r')))!
  q.work()
  for (const runs of [1, 2, 3]) {
    await q.sim.end(q.queue.runNow('r'))
    await q.untilStarted(runs)
  }
  t.match(await q.sim.end(q.queue.get('r')), { state: 'delayed', time })
})

void t.test('retryAll keeps the order of an ordered group', async t => {
  const q = await SimQueue.start(t)
  const group = { name: 'g', concurrency: 1 }
  await q.sim.end(Promise.all(numbers(12).map(at => q.queue.add(at, { id: `e${at}`, group }))))
  q.work(() => q.runs.length <= 12 && fail(), { attempts: 1 })
  await q.untilStarted(12)
  t.equal(await q.sim.end(q.queue.retryAll()), 12)
  await q.untilStarted(24)
  t.same(q.started, [...numbers(12), ...numbers(12)])
})

void t.test('complete and onDead offer only `in`, and refuse an id that the job keeps', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(Promise.all([q.queue.add('dies', { id: 'd' }), q.queue.add('repeats', { id: 'r', every: '1h' })]))
  const seen: unknown[] = []
  const addAgain = (tx: JobTransaction, id: string): void => {
    try {
      tx.in(q.queue).add(1, { id })
    } catch (error) {
      seen.push([id.replace(/\d+/, 'N'), Object.keys(tx), (error as { code: string }).code])
    }
  }
  const options = { attempts: 1, onDead: (tx: JobTransaction, { id }: JobInfo<unknown>) => addAgain(tx, id) }
  q.queue.work(job => job.complete(tx => (job.id === 'r' && addAgain(tx, 'r'), fail())), { ...options, onError() {} })
  await q.sim.rest(2000)
  t.same(
    seen.map(String).toSorted(),
    ['d', 'r', 'r@N'].map(id => `${id},in,BAD_REQUEST`)
  )
})
