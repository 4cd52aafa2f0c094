// One bad worker, job, record, clock or quota harms only itself. In virtual time.
import t from 'tap'
import * as v from 'valibot'
import { createQueue } from '../../lib/queue/queue.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const fail = (): Promise<never> => Promise.reject(new Error('no'))
const placements = [{}, { priority: 3 }, { group: 'g' }, { group: { name: 'g', concurrency: 1 } }]

void t.test('the retries of a worker that fails fast go to another one, even if that is busy', async t => {
  for (const options of placements) {
    const q = await SimQueue.start(t)
    q.work(fail, { concurrency: 8, backoff: 5, attempts: 3 })
    await q.sim.rest(300)
    let done = 0
    q.work((_, { sleep }) => sleep(500).then(() => done++))
    await q.sim.rest(300)
    await q.sim.end(Promise.all(Array.from({ length: 12 }, (_, at) => q.queue.add(at, options))))
    await q.sim.rest(9000)
    t.same([done, await q.sim.end(q.queue.counts())], [12, noJobs], JSON.stringify(options))
  }
})

void t.test('a retry starts at another idle worker at its time, and at its own if the other stays busy', async t => {
  const q = await SimQueue.start(t)
  for (const _ of [1, 2]) q.work(({ data }) => (data === 'long' ? never : fail()), { attempts: 4, backoff: () => 100 })
  await q.sim.rest(300)
  await q.sim.end(q.queue.add('x'))
  await q.untilStarted(4, 1000)
  const [a, b] = q.runs.map(({ worker }) => worker)
  t.same([a === b, q.runs.map(({ worker }) => worker)], [false, [a, b, a, b]])
  await q.sim.end(q.queue.add('long'))
  await q.untilStarted(5)
  await q.sim.end(q.queue.add('y'))
  await q.untilStarted(7, 15_000)
})

void t.test('data that a worker cannot decode cost no attempt while another worker may', async t => {
  for (const options of placements) {
    const q = await SimQueue.start(t)
    for (const schema of [v.number(), v.number(), v.string()]) {
      q.work((_, { sleep }) => sleep(300), { attempts: 1 }, schema)
      await q.sim.rest(300)
    }
    await q.sim.end(Promise.all(['a', 'b', 'c'].map(data => q.queue.add(data, options))))
    await q.untilStarted(3, 5000)
    t.same([q.runs.map(({ job }) => job.attempt), q.errors], [[1, 1, 1], []])
    await q.sim.end(q.queue.add(true, options))
    await q.sim.rest(5000)
    t.match((await q.sim.end(q.queue.dead())).jobs, [{ failures: 1, error: /match its schema/ }])
  }
})

void t.test('a job that crashes its process dies at the third crash, and its neighbours do not', async t => {
  for (const options of [{}, { priority: 3 }, { group: 'g' }]) {
    const q = await SimQueue.start(t)
    await q.sim.end(Promise.all(Array.from({ length: 8 }, (_, at) => q.queue.add(at, options))))
    const done = new Set<unknown>()
    let crashes = 0
    const start = (): unknown =>
      q.work(
        async ({ data }, { sleep, crash }) => {
          // This is simulated time. Job 3 crashes the process while its neighbours are still running.
          await sleep(data === 3 ? 100 : 300)
          if (data !== 3) return done.add(data)
          crashes++
          start()
          return await crash()
        },
        { concurrency: 8, attempts: 1, ttl: '1s', backoff: 0 }
      )
    start()
    await q.sim.rest(10_000)
    t.same([crashes, done.size], [3, 7])
    t.match((await q.sim.end(q.queue.dead())).jobs, [{ data: 3, error: /its worker died/ }])
  }
})

void t.test('suspects of different queues do not run together, and wait only so long for an endless job', async t => {
  const q = await SimQueue.start(t)
  const names = ['a', 'b']
  const first = q.sim.client()
  for (const name of names) {
    await q.sim.end(createQueue(q.db, name).add('suspect'))
    createQueue(first.db, name).work(() => never, { ttl: '1s' })
  }
  await q.sim.rest(500)
  q.sim.die(first)
  const { db, sleep } = q.work()
  const events: string[] = []
  for (const name of names) {
    await q.sim.end(createQueue(q.db, name).add('endless'))
    const handler = ({ data }: { data: unknown }) =>
      data === 'endless' ? never : (events.push('start'), sleep(1500).then(() => events.push('end')))
    createQueue(db, name).work(handler, { concurrency: 2, ttl: '4s', backoff: 0, onError() {} })
  }
  await q.sim.rest(4000)
  t.same(events, [])
  await q.sim.rest(8000)
  t.same(events, ['start', 'end', 'start', 'end'])
})

void t.test('a malformed record becomes a dead job, and a missing one or a stray key stops nothing', async t => {
  for (const options of [...placements, { group: 'g', delay: 500 }]) {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    const raw = q.db.namespace('\0jobqueue\0jobs\0')
    await sim.end(Promise.all('a b c d e f'.split(' ').map(id => queue.add(id, { id, remember: 0, ...options }))))
    const edits = { 'job/a': 'edited', 'job/b': '{"position":5}\n1', 'job/c': 'null\n', 'due/stray': '[', 'due+': '' }
    await sim.end(Promise.all([...Object.entries(edits).map(([key, text]) => raw.put(key, text)), raw.delete('job/d')]))
    t.match(await sim.end(queue.get('c')), { state: /waiting|delayed/, error: /malformed/ })
    t.equal(await sim.end(queue.remove('c')), true)
    q.work()
    await sim.rest(2000)
    t.same(q.started, ['e', 'f'])
    t.match((await sim.end(queue.dead())).jobs, [{ id: 'a', error: /malformed/ }, { id: 'b' }])
    t.same(await q.keys(), ['dead/a', 'dead/b', 'job/a', 'job/b'])
  }
})

void t.test('the clock of a producer neither hides its jobs behind delayed ones nor reorders a group', async t => {
  const q = await SimQueue.start(t)
  const ahead = q.producer(3_600_000)
  await q.sim.end(Promise.all(Array.from({ length: 100 }, () => q.queue.add('later', { delay: '10m' }))))
  await q.sim.end(ahead.add('now'))
  for (const at of [0, 1, 2, 3])
    await q.sim.end((at % 2 === 0 ? ahead : q.queue).add(at, { group: { name: 'g', concurrency: 1 } }))
  q.work()
  await q.untilStarted(5, 1000)
  t.same(
    q.started.filter(data => data !== 'now'),
    [0, 1, 2, 3]
  )
})

void t.test('a producer whose clock is ahead does not put its group behind busy ones', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.producer(3_600_000).add('early', { group: 'g' }))
  await q.sim.end(Promise.all(Array.from({ length: 200 }, (_, at) => q.queue.add('other', { group: `${at % 40}` }))))
  q.work()
  await q.untilStarted(201)
  t.ok(q.started.indexOf('early') <= 40, 'it starts in the first round')
})

void t.test('groups that have had their turn do not pass those that wait for theirs', async t => {
  const q = await SimQueue.start(t)
  const groups = ['z', 'm', 'a']
  for (const group of groups) await q.sim.end(Promise.all([1, 2].map(() => q.queue.add(group, { group }))))
  q.work()
  await q.untilStarted(6)
  t.same(q.started, [...groups, ...groups])
})

void t.test('jobs that a worker leaves to a busy one do not hide those behind them', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('long'))
  q.work(() => never)
  await q.untilStarted(1)
  await q.sim.end(Promise.all(Array.from({ length: 100 }, () => q.queue.add('unknown'))))
  await q.sim.end(q.queue.add(1))
  q.work(undefined, {}, v.number())
  await q.untilStarted(2, 15_000)
  t.same(q.started, ['long', 1])
})

void t.test('the successes of a worker do not make it claim again what it cannot decode', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('long'))
  q.work(() => never)
  await q.untilStarted(1)
  await q.sim.end(Promise.all(Array.from({ length: 40 }, () => q.queue.add('unknown'))))
  q.work(undefined, {}, v.number())
  await q.sim.rest(1900)
  const revision = async (): Promise<number> => (await q.sim.end(q.db.read('x'))).revision
  const before = await revision()
  for (const data of [1, 2, 3, 4, 5]) {
    await q.sim.end(q.queue.add(data))
    await q.sim.rest(1000)
  }
  t.ok((await revision()) - before < 40, 'fewer revisions than such jobs')
})

void t.test('a worker that has recovered runs the retries that it has left to a busy one', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('long'))
  q.work(() => never)
  await q.untilStarted(1)
  await q.sim.end(Promise.all(Array.from({ length: 45 }, () => q.queue.add('x'))))
  q.work(({ attempt }) => attempt === 1 && fail(), { backoff: 10 })
  await q.untilStarted(91, 10_000)
  t.same(await q.sim.end(q.queue.counts()), { ...noJobs, active: 1 })
})

void t.test('groups that need further keys drain a quota that they have filled, and leave nothing behind', async t => {
  const limited = { name: 'g', concurrency: 1, rate: { max: 50, per: '1s' } }
  for (const limits of [{ maxKeys: 40 }, { maxBytes: 6000 }]) {
    for (const options of [{ group: limited }, { group: 'g', delay: 500 }, { group: limited, delay: 500 }]) {
      const q = await SimQueue.start(t)
      await q.sim.end(q.db.quotas.set('', limits))
      await q.sim.rest(500)
      const fits = (write: Promise<unknown>): Promise<unknown> => q.sim.end(write.catch(() => null))
      const add = () =>
        'maxKeys' in limits ? q.queue.add(1, options) : q.db.transact(tx => tx.in(q.queue).add(1, options))
      let count = 0
      while ((await fits(add())) !== null) count++
      for (let at = 0; (await fits(q.db.put(`${at}`, ''))) !== null; ) at++
      const workers = Array.from(
        { length: 7 },
        () => q.work(({ attempt }) => attempt === 1 && fail(), { backoff: 10 }).worker
      )
      await q.untilStarted(2 * count, 120_000)
      await q.sim.rest(3000)
      await q.sim.end(Promise.all(workers.map(worker => worker.stop())))
      const left = await q.sim.end(q.db.namespace('\0jobqueue\0').count())
      t.same([count > 5, left], [true, 0], JSON.stringify([limits, options]))
    }
  }
})

void t.test('a queue that has filled its quota drains, although its worker starts later and jobs fail', async t => {
  const loads = [{}, { delay: 2000 }, { group: { name: 'g', concurrency: 1 } }]
  for (const [limits, options] of [{ maxKeys: 10 }, { maxBytes: 100 }].flatMap(each =>
    loads.map(load => [each, load] as const)
  )) {
    const q = await SimQueue.start(t)
    await q.sim.end(Promise.all(Array.from({ length: 12 }, (_, at) => q.queue.add(at, { id: String(at), ...options }))))
    // Far below the use, so that no completion makes room.
    await q.sim.end(q.db.quotas.set('', limits))
    await q.sim.rest(500)
    const fails = !('group' in options)
    q.work(({ attempt, data }) => (fails && (attempt === 1 || data === 0) ? fail() : null), {
      backoff: 10,
      attempts: 2
    })
    await q.sim.rest(6000)
    t.same(await q.sim.end(q.queue.counts()), { ...noJobs, dead: fails ? 1 : 0 }, JSON.stringify([limits, options]))
  }
})

void t.test('a worker registers although the quota is full, and its claims last as long as it lives', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x'))
  await q.sim.end(q.db.quotas.set('', { maxKeys: 2 }))
  await q.sim.rest(500)
  const first = q.work(() => never, { ttl: '2s' })
  await q.untilStarted(1)
  await q.sim.end(q.db.quotas.delete(''))
  q.work(undefined, { backoff: 0 })
  await q.sim.rest(8000)
  t.equal(q.runs.length, 1)
  void first.crash()
  await q.untilStarted(2, 5000)
})

void t.test('with awaitOthers, stop waits for the running jobs of other workers, and no later ones', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(Promise.all([1, 2, 3].map(data => q.queue.add(data))))
  q.work((_, { sleep }) => sleep(3000))
  await q.untilStarted(1)
  const { worker } = q.work(undefined, { concurrency: 1 }, v.never())
  await q.sim.end(worker.stop({ awaitOthers: true }))
  const waited = q.sim.now - q.runs[0]!.at
  t.ok(waited >= 3000 && waited < 3500, `${waited} ms`)
  const begun = q.sim.now
  await q.sim.end(worker.stop({ awaitOthers: true, timeout: 500 }))
  t.ok(q.sim.now - begun <= 600)
})
