// An outcome that cannot be stored as it is stops neither its job nor its schedule. In virtual time.
import t from 'tap'
import { createQueue, type WorkerOptions } from '../../lib/queue/queue.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const fail = (text = 'no'): Promise<never> => Promise.reject(new Error(text))
const reportsOf = ({ errors }: SimQueue, text: string): number =>
  errors.filter(error => String(error).includes(text)).length

async function fillQuota({ sim, db }: SimQueue): Promise<void> {
  await sim.end(db.quotas.set('\0jobqueue\0', { maxBytes: 1 }))
  await sim.end(db.quotas.set('full/', { maxBytes: 1 }))
  await sim.rest(300)
}

void t.test('a full quota shortens an error by its bytes, also if `onDead` adds one', async t => {
  const q = await SimQueue.start(t)
  const kept = { x: 50, 失: 16, '😀': 12, '\u0001': 8 }
  await q.sim.end(Promise.all(Object.keys(kept).map(id => q.queue.add(0, { id }))))
  await fillQuota(q)
  q.work(({ id }) => fail(id.repeat(200)), { attempts: 2, backoff: 0, onDead: () => fail('y'.repeat(500)) })
  await q.untilStarted(8, 1000)
  for (const [id, count] of Object.entries(kept))
    t.has(await q.sim.end(q.queue.get(id)), { state: 'dead', error: `Error: ${id.repeat(count)}...` })
})

void t.test('a dead run waits for room until the next run is due, which then starts on time', async t => {
  for (const notes of [null, 'free/', 'full/']) {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    await sim.end(queue.schedule('tick', 0, { every: '6s' }))
    await fillQuota(q)
    const onDead: WorkerOptions['onDead'] = (tx, { id }) => tx.in(db).put(notes + id, '')
    const { db } = q.work(() => fail(), { attempts: 1, ...(notes !== null && { onDead }) })
    await sim.rest(3000)
    t.same(await sim.end(queue.counts()), { ...noJobs, active: 1 })
    await q.untilStarted(2, 3000)
    t.equal(q.runs[1]!.job.plannedAt! - q.runs[0]!.job.plannedAt!, 6000)
    t.same(
      [reportsOf(q, 'not kept as a dead job'), await sim.end(q.db.count({ prefix: 'f' }))],
      [1, Number(notes === 'free/')]
    )
    await sim.end(Promise.all(['\0jobqueue\0', 'full/'].map(prefix => q.db.quotas.delete(prefix))))
    await sim.rest(1500)
    t.same(await sim.end(queue.counts()), { ...noJobs, delayed: 1, dead: 1 }, 'with room, the second one is kept')
  }
})

void t.test(
  'the jobs of a lost worker that wait for room leave their group to the others, unless it is ordered',
  async t => {
    for (const concurrency of [1, 2]) {
      const q = await SimQueue.start(t)
      await q.sim.end(Promise.all([1, 2, 3].map(at => q.queue.add(at, { group: { name: 'g', concurrency } }))))
      const lost = q.work(() => never, { concurrency, ttl: '1s' })
      await fillQuota(q)
      void lost.crash()
      const { db } = q.work(undefined, { losses: 1, onDead: (tx, { id }): void => tx.in(db).put(`full/${id}`, '') })
      await q.sim.rest(4000)
      t.same(q.started, concurrency === 1 ? [1] : [1, 2, 3])
      await q.sim.end(q.db.quotas.delete('full/'))
      await q.sim.rest(1500)
      t.same(await q.sim.end(q.queue.counts()), { ...noJobs, dead: concurrency })
    }
  }
)

void t.test('a promotion that needs room does not hold up those of its batch', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(Promise.all(['a', 'b'].map(id => q.queue.add(id, { id, priority: 1, delay: 100 }))))
  await q.sim.end(q.db.put('\0jobqueue\0jobs\0job/a', 'malformed'))
  await fillQuota(q)
  q.work()
  await q.sim.rest(2500)
  t.same([q.started, q.errors.length], [['b'], 3], 'it is tried again each second')
})

void t.test('a worker that does not know a time zone says so, and leaves the planning to one that does', async t => {
  const endings = {
    returns: () => {},
    fails: () => fail(),
    completes: (job: SimQueue['runs'][0]['job']) => job.complete(() => {})
  }
  for (const [ending, handler] of Object.entries(endings)) {
    const q = await SimQueue.start(t)
    const { sim, db } = q
    const renameZone = async (from: string, to: string): Promise<unknown> => {
      const { key, value } = (await db.get('\0jobqueue\0jobs\0job/tick'))!
      return await db.put(key, value.replace(from, to))
    }
    await sim.end(q.queue.schedule('tick', 'tick', { cron: '* * * * * *', timeZone: 'Europe/Rome' }))
    await sim.end(renameZone('Rome', 'Atlantis'))
    q.work(handler, { attempts: 1 })
    await sim.rest(3000)
    await sim.end(createQueue(db, 'jobs').add('other'))
    await q.untilStarted(2, 500)
    t.same([q.started, reportsOf(q, 'Europe/Atlantis')], [['tick', 'other'], 1], ending)
    await sim.end(renameZone('Atlantis', 'Rome'))
    q.work()
    await q.untilStarted(3, 2000)
  }
})

void t.test(
  'however many jobs wait for room, the job behind them starts, and they do not flood the cluster',
  async t => {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    const count = 1040
    await sim.end(Promise.all(Array.from({ length: count + 1 }, (_, at) => queue.add(at, { keepResult: '1h' }))))
    await fillQuota(q)
    const result = 'r'.repeat(500)
    q.work(job => (Number(job.data) % 2 === 0 ? result : job.complete(() => result)), { concurrency: 16 })
    await q.untilStarted(1000)
    await sim.rest(1000)
    t.ok(q.runs.length < count, 'the worker slows down')
    await q.untilStarted(count + 1, 15_000)
    const refusals = q.errors.length
    await sim.rest(2000)
    t.ok(q.errors.length - refusals < count * 0.75)
    await sim.end(q.db.quotas.delete('\0jobqueue\0'))
    await sim.rest(6000)
    t.same([q.runs.length, await sim.end(queue.counts())], [count + 1, noJobs])
  }
)
