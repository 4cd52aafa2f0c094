// The end of a job waits for the cluster instead of repeating its handler, and ids agree with results.

import t from 'tap'
import { hasCode } from '../../lib/base/errors/errors.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

void t.test('`complete` and `onDead` wait for room in a quota, beyond the timeout of the attempt', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(Promise.all(['completes', 'dies'].map(id => q.queue.add(id, { id }))))
  await q.sim.end(q.db.quotas.set('notes/', { maxBytes: 10 }))
  const { db } = q.sim.client()
  let runs = 0
  createQueue(db, 'jobs').work(
    job => (
      runs++, job.id === 'dies' ? Promise.reject(new Error('no')) : job.complete(tx => tx.in(db).put('notes/done', 'x'))
    ),
    { concurrency: 2, attempts: 1, timeout: '1s', onError() {}, onDead: tx => tx.in(db).put('notes/dead', 'x') }
  )
  await q.sim.rest(8000)
  t.same(await q.sim.end(q.queue.counts()), { ...noJobs, active: 2 })
  await q.sim.end(q.db.quotas.delete('notes/'))
  await q.sim.rest(3000)
  t.same(
    [runs, await q.sim.end(q.db.count({ prefix: 'notes/' })), await q.sim.end(q.queue.counts())],
    [2, 2, { ...noJobs, dead: 1 }]
  )
})

void t.test('`complete` outlasts an outage that is longer than the timeout of the client', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add(0))
  let answer: unknown
  q.work(
    async (job, { db }) => {
      q.sim.cluster.nodes[0]!.processRun!.stalledUntil = q.sim.now + 25_000
      answer = await job.complete(tx => (tx.in(db).increment('count'), 'done'))
    },
    { ttl: '5m' }
  )
  await q.sim.rest(40_000)
  t.same([q.runs.length, answer, (await q.sim.end(q.db.get('count')))?.value], [1, 'done', '1'])
  t.ok(q.errors.length > 0, 'a commit has timed out')
})

void t.test('whenever `add` refuses an id with `keepResult`, the result is there', async t => {
  const q = await SimQueue.start(t)
  q.work(() => 'result')
  for (let round = 0; round < 40; round++) {
    const { added } = await q.sim.end(q.queue.add(0, { id: 'a', keepResult: '2s' }))
    await q.sim.rest(170)
    t.match(await q.sim.end(q.queue.result('a')), { value: 'result' }, `added: ${added}`)
  }
  t.ok(q.runs.length >= 3 && q.runs.length <= 4, `${q.runs.length} runs`)
})

void t.test('`remove` frees a remembered id, with its result', async t => {
  const q = await SimQueue.start(t)
  q.work(() => 'result')
  await q.sim.end(q.queue.add(0, { id: 'a', keepResult: '1h' }))
  await q.untilStarted(1)
  t.same([await q.sim.end(q.queue.remove('a')), await q.keys()], [false, []])
  t.match(await q.sim.end(q.queue.add(0, { id: 'a' })), { added: true })
})

void t.test('ordinary jobs run between the jobs of a lost worker', async t => {
  for (const options of [{}, { group: 'g' }]) {
    const q = await SimQueue.start(t)
    await q.sim.end(Promise.all(Array.from({ length: 20 }, () => q.queue.add('old', options))))
    const lost = q.work(() => never, { concurrency: 20, ttl: '1s' })
    await q.untilStarted(20)
    void lost.crash()
    q.work((_, { sleep }) => sleep(1000), { concurrency: 20, backoff: 0 })
    await q.untilStarted(22)
    await q.sim.end(q.queue.add('new', options))
    await q.untilStarted(23)
    t.equal(q.started.at(-1), 'new')
    await q.sim.rest(21_000)
    t.same(await q.sim.end(q.queue.counts()), noJobs)
  }
})

void t.test('workers that were paused and have come back do not count against a job', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add(0))
  const workers = [1, 2].map(() =>
    q.work(
      ({ attempt, signal }) => attempt <= 6 && new Promise((_, reject) => signal.addEventListener('abort', reject)),
      { ttl: '1s', backoff: 0, attempts: 1000, losses: 2 }
    )
  )
  for (let runs = 1; runs <= 6; runs++) {
    await q.untilStarted(runs)
    workers[q.runs.at(-1)!.worker]!.client.processRun.stalledUntil = q.sim.now + 2500
    await q.sim.rest(4000)
  }
  await q.untilStarted(7)
  t.same(await q.sim.end(q.queue.counts()), noJobs)
})

void t.test('jobs that wait for room leave their slot to the jobs that make it', async t => {
  const q = await SimQueue.start(t)
  const { sim, db, queue } = q
  await sim.end(queue.schedule('dies', 'x'.repeat(500), { every: '1h', priority: 1 }))
  for (const data of ['receipt', 'result', 'result']) await sim.end(queue.add(data, { priority: 1, keepResult: '1h' }))
  await sim.end(Promise.all(Array.from({ length: 100 }, () => queue.add('plain'))))
  const { bytes } = (await sim.end(db.quotas.set('', { maxBytes: 1e6 }).then(() => db.quotas.list())))[0]!
  await sim.end(db.quotas.set('', { maxBytes: bytes }))
  const large = 'r'.repeat(1_000)
  q.work(
    async (job, { db }) => {
      if (job.id === 'dies') throw new Error('no')
      if (job.data === 'receipt') await job.complete(tx => tx.in(db).put('receipt', large))
      return large
    },
    { attempts: 1 }
  )
  await sim.rest(20_000)
  t.same(await sim.end(queue.counts()), { ...noJobs, delayed: 1, dead: 1 })
  t.equal(q.runs.length, 104, 'no handler was repeated')
  t.ok(q.errors.filter(error => hasCode(error, 'QUOTA_EXCEEDED')).length >= 4, 'each of them had to wait')
})

void t.test('`remove` deletes the result of a job whose id is not remembered', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  q.work(() => 'personal')
  const { id } = await sim.end(queue.add(0, { keepResult: '1h' }))
  t.match(await sim.end(queue.result(id)), { value: 'personal' })
  await sim.end(queue.remove(id))
  t.equal(await sim.end(queue.result(id)), null)
})
