// A worker stops at any moment, also while the cluster does not answer. In virtual time.
import t from 'tap'
import type { SimClient } from '../helpers/sim/sim-clients.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

/** They cover the start of a worker and its first claim, with about one for each message. */
const momentsMs = Array.from({ length: 25 }, (_, at) => at)

function cutOff({ sim: { cluster } }: SimQueue, { name }: SimClient): void {
  cluster.links.cut(
    [name],
    cluster.nodes.map(({ id }) => id)
  )
}

void t.test('a job whose claim arrives after the timeout of stop is handed back too', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x'))
  for (const ms of momentsMs) {
    const { worker } = q.work(() => never)
    await q.sim.rest(ms)
    await q.sim.end(worker.stop({ timeout: 0 }), 1000)
    t.same(await q.sim.end(q.queue.counts()), { ...noJobs, waiting: 1 })
  }
  t.ok(q.runs.length > 0 && q.runs.every(({ job }) => job.attempt === 1))
})

void t.test('an idle worker that is cut off stops without waiting for its reads to time out', async t => {
  const q = await SimQueue.start(t)
  for (const ms of momentsMs) {
    const { worker, client } = q.work()
    await q.sim.rest(ms)
    cutOff(q, client)
    await t.resolves(q.sim.end(worker.stop(), 5000))
    q.sim.die(client)
  }
})

void t.test('a worker that cannot hand its job back gives up its registration, and with it all retries', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x'))
  const { worker, client } = q.work(() => never, { ttl: '1h' })
  await q.untilStarted(1)
  cutOff(q, client)
  await q.sim.end(worker.stop({ timeout: 0 }))
  const reported = q.errors.length
  await q.sim.rest(30_000)
  t.equal(q.errors.length, reported)
})

void t.test('awaitOthers waits through an outage, unless the worker has never reached the cluster', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x'))
  q.work((_, { sleep }) => sleep(15_000))
  await q.untilStarted(1)
  const member = q.work()
  await q.sim.rest(500)
  const outsider = q.work()
  for (const { client } of [member, outsider]) cutOff(q, client)
  const stopped = member.worker.stop({ awaitOthers: true })
  await t.resolves(q.sim.end(outsider.worker.stop({ awaitOthers: true }), 1500))
  await q.sim.rest(5000)
  q.sim.cluster.links.heal()
  await q.sim.end(stopped)
  t.same(await q.sim.end(q.queue.counts()), noJobs)
})

for (const { isOnEphemeralNode, timeout, seconds } of [
  { isOnEphemeralNode: false, timeout: undefined, seconds: 30 },
  { isOnEphemeralNode: true, timeout: undefined, seconds: 15 },
  { isOnEphemeralNode: true, timeout: 100_000, seconds: 100 }
]) {
  void t.test(`a job that ignores its signal gets ${seconds} s, with ephemeral: ${isOnEphemeralNode}`, async t => {
    const q = await SimQueue.start(t)
    await q.sim.end(q.queue.add('x'))
    const { worker, db } = q.work(() => never)
    db.internals.session.isOnEphemeralNode = isOnEphemeralNode
    await q.untilStarted(1)
    const since = q.sim.now
    await q.sim.end(worker.stop({ timeout, awaitOthers: true }), 200_000)
    t.equal(Math.round((q.sim.now - since) / 1000), seconds)
    t.same(await q.sim.end(q.queue.counts()), { ...noJobs, waiting: 1 })
  })
}

void t.test('the workers of ephemeral nodes stop within 18 s, whenever the cluster becomes unreachable', async t => {
  for (const ms of [0, 1, 7000, 14_999, 15_001]) {
    const q = await SimQueue.start(t)
    await q.sim.end(q.queue.add('x'))
    const workers = [1, 2].map(() => q.work(() => never, { ttl: '1h' }))
    for (const { db } of workers) db.internals.session.isOnEphemeralNode = true
    await q.untilStarted(1)
    const stopped = Promise.all(workers.map(({ worker }) => worker.stop({ awaitOthers: true })))
    await q.sim.rest(ms)
    for (const { client } of workers) cutOff(q, client)
    await t.resolves(q.sim.end(stopped, 18_100 - ms))
  }
})

void t.test('handlers that await stop wait only for the other jobs, and complete their own', async t => {
  for (const [timeout, waiting] of [
    [30_000, 0],
    [1000, 1]
  ] as const) {
    const q = await SimQueue.start(t)
    for (const data of ['slow', 'stops', 'stops']) await q.sim.end(q.queue.add(data))
    let stopped = 0
    const shutDown = async (): Promise<void> => worker.stop({ timeout, awaitOthers: true })
    const { worker } = q.work(
      async (job, { sleep }) => {
        if (job.data === 'slow') return await sleep(3000)
        await sleep(500)
        await Promise.race([shutDown(), never])
        stopped++
      },
      { concurrency: 3 }
    )
    await q.untilStarted(3)
    await q.sim.rest(1000)
    t.equal(stopped, 0)
    await q.sim.rest(3000)
    t.equal(stopped, 2)
    t.same(await q.sim.end(q.queue.counts()), { ...noJobs, waiting })
  }
})

void t.test('a stop that a handler only begins waits for that handler too', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x'))
  const { worker, client } = q.work(async (_, { sleep }): Promise<void> => {
    void worker.stop().then(() => client.db.close())
    await sleep(1000)
  })
  await q.sim.rest(3000)
  t.same(await q.sim.end(q.queue.counts()), noJobs)
})

void t.test('the only handler can await stop as its first step', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add('x'))
  const { worker } = q.work((): Promise<void> => worker.stop())
  await q.sim.rest(3000)
  t.same(await q.sim.end(q.queue.counts()), noJobs)
})
