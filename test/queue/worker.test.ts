// Job queues, in virtual time with real state machines.
import t from 'tap'
import * as v from 'valibot'
import type { Client } from '../../lib/client/kv-client.ts'
import { type ActiveJob, createQueue, type WorkerOptions } from '../../lib/queue/queue.ts'
import { listQueues } from '../../lib/queue/store/queue-names.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

const sim = await new SimClients(9).awaitBootstrap()
const { db } = sim.client()
const empty = { waiting: 0, delayed: 0, active: 0, dead: 0 }
const never = new Promise<void>(() => {})

/** A worker in a process of its own, with the jobs that it has started and the errors that it has reported. */
function startWorker(
  name: string,
  handler: (job: ActiveJob<unknown>, db: Client) => unknown,
  options: WorkerOptions = {}
) {
  const client = sim.client()
  const runs: { job: ActiveJob<unknown>; at: number }[] = []
  const errors: unknown[] = []
  const record = (job: ActiveJob<unknown>): unknown => {
    runs.push({ job, at: sim.now })
    return handler(job, client.db)
  }
  const worker = createQueue(client.db, name).work(record, { onError: error => errors.push(error), ...options })
  t.teardown(() => sim.die(client))
  return { client, worker, runs, errors }
}

const revision = async (): Promise<number> => (await sim.end(db.read('-'))).revision

void t.test('one worker runs jobs in order, and delayed ones at their time', async t => {
  const queue = createQueue(db, 'order')
  const begun = sim.now
  await sim.end(
    Promise.all([
      queue.add('late', { delay: '1m' }),
      queue.add('soon', { at: new Date(Math.ceil(begun) + 2000) }),
      ...[1, 2, 3, 4].map(n => queue.add(n))
    ])
  )
  t.same(await sim.end(queue.counts()), { ...empty, waiting: 4, delayed: 2 })
  const { worker, runs, errors } = startWorker('order', () => {})
  await sim.rest(3000)
  const idle = await revision()
  await sim.rest(50_000)
  t.equal(await revision(), idle, 'an idle worker changes no key')
  await sim.end(queue.add('now'))
  await sim.rest(10_000)
  t.same(
    runs.map(({ job }) => job.data),
    [1, 2, 3, 4, 'soon', 'now', 'late']
  )
  for (const [index, ms] of [
    [4, 2000],
    [6, 60_000]
  ] as const) {
    const late = runs[index]!.at - begun - ms
    t.ok(late >= -1 && late < 200, `${late} ms late`)
  }
  await sim.end(worker.stop())
  t.same([errors, await sim.end(db.count({ prefix: '\0jobqueue\0order' }))], [[], 0])
})

void t.test('a job is added with its transaction or not at all, and its id is taken until it is forgotten', async t => {
  const orders = db.sub('orders/', 'json')
  const queue = createQueue(orders, 'mail', v.object({ to: v.string(), copies: v.optional(v.number(), 1) }))
  const failing = db.transact(tx => {
    tx.in(queue).add({ to: 'nobody' })
    throw new Error('no')
  })
  await sim.rejection(failing)
  await sim.end(
    orders.transact(tx => {
      tx.put('1', {})
      tx.in(queue).add({ to: 'ada' }, { id: 'a', remember: '5s' })
      tx.in(queue).add({ to: 'again' }, { id: 'a' })
    })
  )
  t.match(await sim.end(queue.get('a')), { state: 'waiting', data: { to: 'ada', copies: 1 }, failures: 0 })
  t.same([await sim.end(orders.count()), await sim.end(queue.counts())], [1, { ...empty, waiting: 1 }])
  const worker = queue.work(() => {})
  await sim.rest(1000)
  t.equal(await sim.end(queue.get('a')), null)
  t.same(await sim.end(queue.add({ to: 'ada' }, { id: 'a' })), { id: 'a', added: false })
  await sim.rest(6000)
  await sim.end(worker.stop())
  t.same(await sim.end(queue.add({ to: 'ada' }, { id: 'a' })), { id: 'a', added: true })
  t.same(await sim.end(listQueues(db.namespace('orders/'))), ['mail'])
  t.same(await sim.end(Promise.all([queue.remove('a'), queue.remove('a')])), [true, false])
})

void t.test('a failing job is retried with backoff, becomes dead, and can be retried again', async t => {
  const queue = createQueue(db, 'failing')
  await sim.end(queue.add('x', { id: 'x' }))
  const { runs, errors } = startWorker('failing', () => (runs.length <= 3 ? Promise.reject(new Error('away')) : null), {
    attempts: 3
  })
  await sim.rest(10_000)
  const gaps = [runs[1]!.at - runs[0]!.at, runs[2]!.at - runs[1]!.at]
  t.ok(gaps[0]! >= 1000 && gaps[0]! < 1400 && gaps[1]! >= 2000 && gaps[1]! < 2700, gaps.join())
  t.match(await sim.end(queue.dead()), {
    jobs: [{ id: 'x', data: 'x', failures: 3, error: 'Error: away' }],
    cursor: null
  })
  t.same(await sim.end(Promise.all([queue.retry('x'), queue.retry('x'), queue.retry('y')])), [true, false, false])
  await sim.rest(1000)
  t.same([runs.map(({ job }) => job.attempt), errors.length], [[1, 2, 3, 1], 3])
  t.same(await sim.end(queue.counts()), empty)
})

void t.test('invalid data, a timeout and a broken backoff make dead jobs, and the worker goes on', async t => {
  const queue = createQueue(db, 'odd', v.number())
  await sim.end(
    Promise.all([createQueue(db, 'odd').add('text', { id: 'a' }), queue.add(1, { id: 'b' }), queue.add(2, { id: 'c' })])
  )
  let signal: AbortSignal | undefined
  const handler = (job: ActiveJob<number>): Promise<void> => {
    signal ??= job.signal
    return job.data === 1 ? never : Promise.reject(Object.create(null))
  }
  const backoff = (_: number, error: unknown): string | null => (error instanceof Error ? null : 'soon')
  const worker = queue.work(handler, { timeout: '1s', backoff, onError: () => {} })
  await sim.rest(3000)
  await sim.end(worker.stop())
  const first = await sim.end(queue.dead({ limit: 2 }))
  t.match(first.jobs, [
    { data: undefined, error: /match its schema/ },
    { data: 1, error: /longer than 1000 ms/ }
  ])
  t.match(await sim.end(queue.dead({ cursor: first.cursor })), { jobs: [{ id: 'c', error: /backoff failed/ }] })
  t.match(signal?.reason, { code: 'TIMED_OUT' })
})

t.test('dead() also continues after a cursor of 0.2.1, which is the id of a job in base64url', async t => {
  const queue = createQueue(db, 'cursors')
  const ids = ['a', 'dead/b', 'ü???>>>', '\ufeffz']
  await sim.end(Promise.all(ids.map(id => queue.add(0, { id }))))
  const worker = queue.work(() => Promise.reject(new Error('away')), { attempts: 1, onError: () => {} })
  await sim.rest(1000)
  await sim.end(worker.stop())
  for (const [at, id] of ids.entries()) {
    const { jobs } = await sim.end(queue.dead({ cursor: Buffer.from(id).toString('base64url') }))
    t.same(
      jobs.map(job => job.id),
      ids.slice(at + 1)
    )
  }
  const refusal = { code: 'BAD_REQUEST', message: 'cursor must be that of a page of jobs' }
  for (const cursor of ['_w', 'YWJjZ', 'YQ==', 7 as never])
    t.match(await sim.rejection(queue.dead({ cursor })), refusal, `${cursor} encodes no id`)
  t.match(await sim.rejection(queue.list('waiting', { cursor: 'YQ' })), refusal, 'only dead jobs had such cursors')
})

void t.test('a long job keeps its claim; that of a paused worker returns, and only one completion counts', async t => {
  const queue = createQueue(db, 'long')
  const options = { ttl: '2s', backoff: 0 }
  const first = startWorker('long', () => never, options)
  await sim.end(queue.add('x', { id: 'x' }))
  await sim.rest(500)
  const second = startWorker('long', (job, own) => job.complete(tx => tx.in(own).put('winner', 'second')), options)
  await sim.rest(20_000)
  t.same(
    [second.runs.length, (await sim.end(queue.get('x')))?.state, await sim.end(queue.remove('x'))],
    [0, 'active', false]
  )
  sim.halt(first.client, 5000)
  await sim.rest(6000)
  t.match(second.runs, [{ job: { attempt: 2 } }])
  const { job } = first.runs[0]!
  t.match(job.signal.reason, { code: 'LOCK_LOST' })
  t.match(await sim.rejection(job.complete(tx => tx.in(first.client.db).put('winner', 'first'))), { code: 'FENCED' })
  t.match(await sim.end(db.get('winner')), { value: 'second', version: 1 })
})

void t.test('a job that kills each of its workers becomes dead', async t => {
  const queue = createQueue(db, 'poison')
  await sim.end(queue.add('x'))
  for (let count = 0; count < 4; count++) {
    const { client } = startWorker('poison', () => (sim.die(client), never), { ttl: '1s', attempts: 2, backoff: 0 })
    await sim.rest(3000)
  }
  t.match((await sim.end(queue.dead())).jobs, [{ failures: 3, error: /its worker died/ }])
})

void t.test('a completion that fails fails the attempt, even if the handler ignores it', async t => {
  const queue = createQueue(db, 'ignored')
  await sim.end(queue.add('x'))
  startWorker('ignored', job => void job.complete(() => Promise.reject(new Error('no writes'))), { attempts: 1 })
  await sim.rest(1000)
  t.match((await sim.end(queue.dead())).jobs, [{ error: 'Error: no writes' }])
})

void t.test('stop waits for running jobs, and after its timeout returns them without a failure', async t => {
  const queue = createQueue(db, 'stop')
  await sim.end(Promise.all(['quick', 'hung', 'next'].map(id => queue.add(id, { id }))))
  const pause = (): Promise<void> =>
    new Promise(resolve => void sim.cluster.world.after(1500, client.processRun, resolve))
  const { worker, runs, client, errors } = startWorker('stop', ({ id }) => (id === 'quick' ? pause() : never), {
    concurrency: 2
  })
  await sim.rest(1000)
  await sim.end(worker.stop({ timeout: '2s' }))
  t.same([runs.length, errors, await sim.end(queue.counts())], [2, [], { ...empty, waiting: 2 }])
  t.match([runs[1]!.job.signal.reason, await sim.end(queue.get('hung'))], [{ code: 'STOPPED' }, { failures: 0 }])
})

void t.test('a worker ends with its client, and stops although the cluster is unreachable', async t => {
  const [closed, cut] = [startWorker('ends', () => {}), startWorker('cut', () => never)]
  await sim.end(createQueue(db, 'cut').add('x'))
  await sim.rest(1000)
  await sim.end(closed.client.db.close())
  await sim.end(closed.worker.stop(), 100)
  t.same(closed.errors, [])
  sim.cluster.links.cut(
    [cut.client.name],
    sim.cluster.nodes.map(({ id }) => id)
  )
  await sim.end(cut.worker.stop({ timeout: '1s' }), 15_000)
  sim.cluster.links.heal()
})

void t.test('idle workers send no reads, one job wakes one of them, and busy ones rarely collide', async t => {
  const own = await new SimClients(10).awaitBootstrap()
  const calls = { reads: 0, writes: 0 }
  const observe = (call: { promise: Promise<never> }): Promise<never> => {
    calls['command' in call ? 'writes' : 'reads']++
    return call.promise
  }
  const ran = new Set<unknown>()
  for (let count = 0; count < 12; count++) {
    const options = { ttl: '1h', onError: (error: unknown) => t.error(error) }
    createQueue(own.client({ observe }).db, 'many').work(({ data }) => ran.add(data), options)
  }
  const queue = createQueue(own.client().db, 'many')
  await own.rest(1000)
  calls.reads = 0
  await own.rest(20_000)
  t.equal(calls.reads, 0)
  calls.writes = 0
  await own.end(queue.add('one'))
  await own.rest(200)
  t.ok(ran.has('one') && calls.writes <= 4 + 12, `${calls.writes} writes, renewals of leases included`)
  calls.writes = 0
  await own.end(Promise.all(Array.from({ length: 300 }, (_, at) => queue.add(at))))
  await own.cluster.runAsync(60_000, () => ran.size === 301)
  t.ok(ran.size === 301 && calls.writes < 300 * 3, `${calls.writes} writes for 300 jobs`)
})

/** The time from adding a job until one of `workers` starts it. */
async function startDelayOf(
  name: string,
  workers: readonly ReturnType<typeof startWorker>[],
  delay = 0
): Promise<number> {
  const dueAt = sim.now + delay
  const { id } = await sim.end(createQueue(db, name).add(0, { delay }))
  const runOf = () => workers.flatMap(({ runs }) => runs).find(({ job }) => job.id === id)
  await sim.cluster.runAsync(delay + 40_000, () => runOf() !== undefined)
  return runOf()!.at - dueAt
}

/** Workers that line up in this order. */
async function startLine(name: string, count: number, handler: () => unknown = () => {}) {
  const workers = []
  while (workers.length < count) {
    workers.push(startWorker(name, handler))
    await sim.rest(300)
  }
  return workers
}

void t.test('another worker takes over from a dead or paused one, which then delays no further job', async t => {
  for (const [fault, delay] of [
    ['dead', 0],
    ['paused', 0],
    ['dead', 3000]
  ] as const) {
    const name = `takeover ${fault} ${delay}`
    const workers = await startLine(name, 3)
    if (fault === 'dead') sim.die(workers[0]!.client)
    else sim.halt(workers[0]!.client, 20_000)
    const firstMs = await startDelayOf(name, workers, delay)
    t.ok(firstMs >= 900 && firstMs < 2500, `${name}: the first job waits ${firstMs} ms`)
    await sim.rest(500)
    t.ok((await startDelayOf(name, workers)) < 200, 'the next one starts immediately')
    await sim.rest(25_000)
    t.ok((await startDelayOf(name, workers)) < 200, 'also after the paused worker has returned')
    t.same(
      workers.flatMap(({ errors }) => errors),
      []
    )
    for (const { client } of workers) sim.die(client)
  }
})

void t.test('no job waits for five seconds while one worker of a line is alive', async t => {
  const workers = await startLine('last', 5)
  await startDelayOf('last', workers)
  // The last worker is in the middle of its check now, so it sees the next job late.
  for (const { client } of workers.slice(0, -1)) sim.die(client)
  for (let count = 0; count < 6; count++) {
    const ms = await startDelayOf('last', workers)
    t.ok(ms < 4500, `${ms} ms`)
  }
  sim.die(workers.at(-1)!.client)
})

void t.test('a worker without a free slot passes the next job on, and a healthy one keeps its place', async t => {
  const busy = await startLine('full', 3, () => never)
  for (const _ of busy) t.ok((await startDelayOf('full', busy)) < 300)
  const quick = await startLine('steady', 3)
  for (let count = 0; count < 20; count++) {
    await startDelayOf('steady', quick)
    await sim.rest(300)
  }
  t.same(
    quick.map(({ runs }) => runs.length),
    [20, 0, 0]
  )
  for (const { client } of [...busy, ...quick]) sim.die(client)
})

void t.test('a job that is added while the last one is being claimed is not overlooked', async t => {
  const [{ runs, client }] = (await startLine('close', 1)) as [ReturnType<typeof startWorker>]
  const queue = createQueue(db, 'close')
  for (let gapMs = 0; gapMs < 40; gapMs++) {
    void queue.add(0)
    await sim.rest(gapMs)
    await sim.end(queue.add(0))
    await sim.rest(300)
    if (runs.length < 2 * (gapMs + 1)) break
  }
  t.equal(runs.length, 80)
  sim.die(client)
})

void t.test('jobs that run together share their claim and their completion', async t => {
  const queue = createQueue(db, 'together')
  await sim.end(Promise.all(Array.from({ length: 640 }, (_, at) => queue.add(at))))
  const before = await revision()
  const { worker, runs, errors } = startWorker('together', () => {}, { concurrency: 64 })
  await sim.cluster.runAsync(60_000, () => runs.length === 640)
  await sim.end(worker.stop())
  const transactions = (await revision()) - before
  t.ok(transactions <= 50, `${transactions} transactions for 640 jobs`)
  t.same([errors, await sim.end(queue.counts())], [[], empty])
})

void t.test('jobs that are too large for one transaction are claimed one by one', async t => {
  const queue = createQueue(db, 'large')
  for (let count = 0; count < 5; count++) await sim.end(queue.add('x'.repeat(1_000_000)))
  const { worker, runs, errors } = startWorker('large', () => {}, { concurrency: 5 })
  await sim.cluster.runAsync(60_000, () => runs.length === 5)
  await sim.end(worker.stop())
  t.same([runs.length, errors, await sim.end(queue.counts())], [5, [], empty])
})

void t.test('invalid arguments are refused', async t => {
  const queue = createQueue(db, 'refused')
  const adds = [
    { id: '' },
    { id: 5 },
    { delay: Number.NaN },
    { at: new Date(Number.NaN) },
    { at: 'noon' },
    { at: 1, delay: 1 },
    { remember: '1h' },
    { urgent: true }
  ]
  for (const options of adds) t.match(await sim.rejection(queue.add(1, options as never)), { code: 'BAD_REQUEST' })
  t.match(await sim.rejection(queue.add('x'.repeat(1_045_000))), { code: 'TOO_LARGE' })
  for (const options of [{ concurrency: 0 }, { concurrency: 1001 }, { attempts: 1.5 }, { ttl: 10 }, { backoff: 'x' }]) {
    t.throws(() => queue.work(() => {}, options), { code: 'BAD_REQUEST' })
  }
  t.throws(() => queue.work(null as never), { code: 'BAD_REQUEST' })
  t.throws(() => createQueue(db, ''), { code: 'BAD_REQUEST' })
  t.same(await sim.end(queue.counts()), empty)
})
