// `add` with `replace`: the last call wins, in every state of the earlier job. In virtual time.
import t from 'tap'
import { decodeText } from '../../lib/client/values/encoding.ts'
import { replacementKey } from '../../lib/queue/format/queue-keys.ts'
import type { ActiveJob, AddOptions, WorkerOptions } from '../../lib/queue/queue.ts'
import { JobTable } from '../../lib/queue/store/job-table.ts'
import { readQueueFront } from '../../lib/queue/worker/queue-front.ts'
import { register } from '../../lib/queue/worker/registration.ts'
import { never, noJobs, SimQueue, type WorkerProcess } from '../helpers/sim/sim-queues.ts'

const id = 'x'
const replacing = { id, replace: true, remember: 0 }
const prefix = '\0jobqueue\0jobs\0'
const ordered = { name: 'g', concurrency: 1 }
const fail = (): Promise<never> => Promise.reject(new Error('no'))
const replace = ({ sim, queue }: SimQueue, data: unknown, options: AddOptions = {}) =>
  sim.end(queue.add(data, { ...replacing, ...options }))

/** Starts the job 'old', whose handler goes on with `end` after five seconds. */
async function startOld(
  q: SimQueue,
  end: (job: ActiveJob<unknown>, process: WorkerProcess) => unknown = () => {},
  options: WorkerOptions = {}
) {
  await q.sim.end(q.queue.add('old', { id, keepResult: '1h', group: ordered }))
  const worker = q.work(
    (job, process) => (job.data === 'old' ? process.sleep(5_000).then(() => end(job, process)) : job.data),
    { concurrency: 2, ttl: '2s', ...options }
  )
  await q.untilStarted(1)
  return worker
}

void t.test('a job that is not active gets the new data, time and options, and all its attempts', async t => {
  for (const state of ['absent', 'waiting', 'delayed', 'retried', 'dead', 'remembered']) {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    if (['retried', 'dead', 'remembered'].includes(state)) {
      const options = { attempts: state === 'dead' ? 1 : 2, backoff: 3_600_000 }
      const { worker } = await startOld(q, () => state === 'remembered' || fail(), options)
      await sim.end(worker.stop())
    } else if (state !== 'absent') await sim.end(queue.add('old', { id, delay: state === 'delayed' ? '1h' : 0 }))
    await sim.end(queue.add('behind', { group: ordered }))
    const time = Math.floor(sim.now) + 3_000
    t.same(await replace(q, 'new', { at: time, priority: 2 }), { id, added: true })
    t.same(await sim.end(queue.get(id)), {
      id,
      data: 'new',
      state: 'delayed',
      time,
      priority: 2,
      failures: 0,
      error: null
    })
    q.runs.length = 0
    q.work()
    await sim.rest(5_000)
    t.same([q.started, await q.keys()], [['behind', 'new'], []], state)
  }
})

void t.test('a due job keeps the place of a due one of its group, and no other job does', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  q.work()
  const orderAfter = async (others: AddOptions, earlier: AddOptions, later: AddOptions = {}): Promise<string> => {
    await sim.end(queue.pause())
    await sim.end(queue.add('a', others))
    await replace(q, 'old', { ...others, ...earlier })
    await sim.rest(50)
    await sim.end(queue.add('b', others))
    for (const data of ['second', 'new']) await replace(q, data, { ...others, ...later })
    q.runs.length = 0
    await sim.end(queue.resume())
    await q.untilStarted(3)
    return q.started.join(' ')
  }
  for (const others of [{}, { priority: 2 }, { group: 'g' }, { group: ordered }]) {
    for (const earlier of [{}, { delay: 10 }, { priority: 1 }]) t.equal(await orderAfter(others, earlier), 'a new b')
    for (const earlier of [{ delay: '1h' }, { group: 'other' }]) t.equal(await orderAfter(others, earlier), 'a b new')
    t.equal(await orderAfter(others, {}, { delay: 100 }), 'a b new')
  }
  t.same(await q.keys(), [])
})

void t.test('a due retry stays first in its ordered group when it is replaced, and a dead job does not', async t => {
  for (const attempts of [2, 1]) {
    const q = await SimQueue.start(t)
    const { worker } = await startOld(q, fail, { attempts, backoff: () => 100 })
    await q.sim.end(q.queue.add('other', { group: ordered }))
    await q.sim.end(worker.stop())
    await q.sim.rest(200)
    for (const data of ['second', 'new']) await replace(q, data, { group: ordered })
    q.work()
    await q.untilStarted(3)
    t.same([q.started.join(' '), await q.keys()], [attempts === 2 ? 'old new other' : 'old other new', []])
  }
})

void t.test('a job that is replaced between the read of a worker and its claim starts with the new data', async t => {
  const q = await SimQueue.start(t)
  const jobs = new JobTable(q.db.namespace(prefix).internals.raw)
  for (const data of [1, 2]) await replace(q, data)
  const { signal } = new AbortController()
  const registration = await q.sim.end(register(jobs, 'worker', 1, { ttl: 30_000, signal }))
  const { entries } = await q.sim.end(readQueueFront(jobs, 10, {}))
  const claim = async () => (await q.sim.end(jobs.claim([{ jobs: entries }], registration, false)))[0]
  await replace(q, 3)
  t.equal(decodeText((await claim())![0]!.record!.data), '3')
  t.equal(await claim(), null)
})

void t.test('however an attempt ends, the last replacement takes over in the same transaction', async t => {
  const ends: Record<string, Parameters<typeof startOld>[1]> = {
    returns: () => 'result',
    completes: (job, { db }) => job.complete(tx => tx.in(db).increment('completions')),
    fails: fail,
    dies: fail,
    postpones: job => job.postpone(0),
    crashes: (_, { crash }) => crash(),
    'is stopped': () => never
  }
  for (const [name, end] of Object.entries(ends)) {
    const q = await SimQueue.start(t)
    const { sim, queue, db } = q
    const onDead = (): unknown => t.fail('a replaced job does not die')
    const { worker } = await startOld(q, end, { attempts: name === 'dies' ? 1 : 5, backoff: 0, onDead })
    const result = queue.result(id)
    for (const data of ['second', 'last']) await replace(q, data, { keepResult: '1h' })
    q.work(({ data }) => data)
    await sim.rest(2_500)
    t.same([q.started, q.runs[0]!.job.signal.aborted], [['old'], false])
    await sim.end(queue.pause())
    const claims = db.internals.raw.watch({ prefix: `${prefix}running/` })
    const ending = claims[Symbol.asyncIterator]().next()
    if (name === 'is stopped') await sim.end(worker.stop({ timeout: 100 }))
    await sim.end(ending)
    t.match(await sim.end(queue.get(id)), { data: 'last', state: 'waiting', failures: 0, replacement: undefined }, name)
    t.notOk((await q.keys()).includes('result/x'))
    await sim.end(queue.resume())
    t.same([await sim.end(result), q.started], [{ state: 'completed', value: 'last' }, ['old', 'last']])
    await sim.rest(200)
    t.same(await q.keys(), ['result/x'])
    t.equal((await sim.end(db.get('completions')))?.value, name === 'completes' ? '1' : undefined)
  }
})

void t.test('a replacement is counted, listed, hurried and removed as a delayed job', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await startOld(q)
  const group = queue.group('other')
  const add = () => replace(q, 'new', { group: 'other', delay: '1h' })
  await add()
  const replacement = { id, data: 'new', state: 'delayed', isReplacement: true }
  t.match(await sim.end(queue.get(id)), { data: 'old', state: 'active', replacement })
  t.same(await sim.end(queue.counts()), { ...noJobs, active: 1, delayed: 1 })
  t.match(await sim.end(queue.groups()), [
    { name: 'other', delayed: 1 },
    { name: 'g', delayed: 0 }
  ])
  t.match((await sim.end(group.list('delayed'))).jobs, [replacement])
  t.same((await sim.end(queue.list('delayed', { cursor: encodeURIComponent(replacementKey(id)) }))).jobs, [])
  for (const [remove, answer] of [
    [() => group.empty(), 1],
    [() => queue.remove(id), false]
  ] as const) {
    t.equal(await sim.end<unknown>(remove()), answer)
    t.match(await sim.end(queue.get(id)), { data: 'old', state: 'active', replacement: undefined })
    await add()
  }
  t.equal(await sim.end(queue.runNow(id)), true)
  await q.untilStarted(2)
  t.same([q.started, await q.keys()], [['old', 'new'], []])
})

void t.test('a replacement keeps its time, and `force` removes it with the active job', async t => {
  for (const isRemoved of [false, true]) {
    const q = await SimQueue.start(t)
    await startOld(q)
    await replace(q, 'new', { at: 20_000 })
    if (isRemoved) t.equal(await q.sim.end(q.queue.remove(id, { force: true })), true)
    await q.sim.rest(25_000)
    t.same([q.runs.slice(1).map(({ at }) => Math.round(at / 1000)), await q.keys()], [isRemoved ? [] : [20], []])
  }
})

void t.test('of calls that do not await each other, the last one wins', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const ended: number[] = []
  const calls: Promise<unknown>[] = []
  for (let at = 0; at < 30; at++) {
    calls.push((at % 4 === 2 ? queue.remove(id) : queue.add(at, replacing)).then(() => ended.push(at)))
    await sim.rest(at % 3)
  }
  t.match(await sim.rejection(queue.add('late', { ...replacing, timeout: 1 })), {
    code: 'TIMED_OUT',
    fate: 'not-applied'
  })
  await sim.end(Promise.all(calls))
  t.same([ended, (await sim.end(queue.get(id)))?.data], [[...calls.keys()], 29])
})

void t.test('a burst of calls costs one write, so its last call does not run out of time', async t => {
  const { sim, queue, db } = await SimQueue.start(t)
  await sim.end(Promise.all(Array.from({ length: 500 }, (_, at) => queue.add(at, { ...replacing, timeout: 500 }))))
  t.same([(await sim.end(queue.get(id)))?.data, (await sim.end(db.get(`${prefix}job/x`)))?.version], [499, 1])
  const outcomesOf = async (...calls: Promise<unknown>[]) =>
    (await sim.end(Promise.allSettled(calls))).map(call => call.status === 'fulfilled' && call.value)
  const add = (options = {}) => queue.add(0, { ...replacing, ...options }).then(({ added }) => added)
  t.same(await outcomesOf(queue.remove(id), add(), queue.remove(id), add()), [true, true, true, true])
  for (const options of [{ signal: AbortSignal.abort() }, { timeout: 1 }])
    t.same(await outcomesOf(add(), add(options)), [true, false], 'a call does not depend on the limits of another')
  const earlier = Promise.all(Array.from({ length: 100 }, () => queue.remove(id)))
  t.same((await outcomesOf(add({ timeout: 100 }), earlier))[0], false)
  t.same(await outcomesOf(add({ timeout: 100 })), [true], 'a call does not join one that has timed out')
  const begun = add()
  await sim.rest(1)
  await outcomesOf(begun, queue.add('later', replacing))
  t.equal((await sim.end(queue.get(id)))?.data, 'later', 'a call does not join a write that has begun')
  await sim.end(Promise.all([queue.remove(id), queue.schedule(id, 0, { every: '1h' })]))
  t.same(await outcomesOf(add(), add()), [false, false], 'no call succeeds unless the write does')
})

void t.test('the calls of a transaction take effect in their order, or not at all', async t => {
  const { sim, queue, db } = await SimQueue.start(t)
  const winners = {
    'add replace': 1,
    'replace add': 0,
    'replace replace': 1,
    'replace remove': undefined,
    'replace remove add add': 2,
    'remove replace': 1,
    'remove schedule unschedule replace': 3
  }
  for (const exists of [false, true]) {
    for (const [calls, winner] of Object.entries(winners)) {
      await sim.end<unknown>(exists ? queue.add('old', replacing) : queue.remove(id))
      const change = db.transact(async tx => {
        for (const [at, call] of calls.split(' ').entries()) {
          if (call === 'remove' || call === 'unschedule') await tx.in(queue)[call](id)
          else if (call === 'schedule') tx.in(queue).schedule(id, at, { every: '1h' })
          else tx.in(queue).add(at, { id, replace: call === 'replace' })
        }
      })
      await sim.end(change)
      const counts = { ...noJobs, waiting: winner === undefined ? 0 : 1 }
      t.same([(await sim.end(queue.get(id)))?.data, await sim.end(queue.counts())], [winner, counts], calls)
    }
  }
  await sim.rejection(db.transact(tx => tx.in(queue).add('failed', replacing) && fail()))
  t.equal((await sim.end(queue.get(id)))?.data, 3)
})

void t.test('a job can replace itself, and only the attempts at one job share a `runId`', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.add(0, { id }))
  const handle = (job: ActiveJob<unknown>): unknown => {
    if (job.attempt === 1) return fail()
    if (job.data === 0) return job.complete(tx => tx.in(q.queue).add(1, replacing))
    return job.data === 1 && q.queue.add(2, replacing)
  }
  const runIds: string[] = []
  q.queue.work(job => runIds.push(job.runId) && handle(job), { backoff: 0, onError() {} })
  await q.sim.rest(2_000)
  t.same([runIds.map(runId => runIds.indexOf(runId)), await q.keys()], [[0, 0, 2, 2, 4, 4], []])
})

void t.test('a full quota refuses a replacement, but not its takeover', async t => {
  const q = await SimQueue.start(t)
  await startOld(q)
  const data = 'new'.repeat(500)
  await replace(q, data, { group: 'other' })
  await q.sim.end(q.db.quotas.set(prefix, { maxBytes: 100 }))
  await q.sim.rest(1_000)
  t.match(await q.sim.rejection(q.queue.add(data + data, replacing)), { code: 'QUOTA_EXCEEDED' })
  await q.untilStarted(2)
  t.same([q.started, q.errors, await q.keys()], [['old', data], [], []])
})

void t.test('a malformed replacement becomes dead, and a job without a position is replaced', async t => {
  const q = await SimQueue.start(t)
  const keys = q.db.namespace(prefix)
  await q.sim.end(q.queue.add('old', { id }))
  await q.sim.end(Promise.all([keys.deleteRange({ prefix: 'due' }), keys.put('result/\0replacement/y', '')]))
  await replace(q, 'new')
  q.work()
  await q.untilStarted(1)
  t.same([q.started, await q.keys()], [['new'], ['dead/y', 'job/y']])
})

void t.test('invalid options and the id of a schedule are refused, unless that schedule is ending', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue, db } = q
  await sim.end(queue.schedule(id, 'run', { every: '1s' }))
  const invalid: [object, RegExp][] = [
    [{}, /belongs to a schedule/],
    [{ id: undefined, remember: undefined }, /`replace` requires `id`/],
    [{ id: '\0replacement/x' }, /must not begin with/],
    [{ replace: 'yes' }, /true or false/],
    [{ every: '1h' }, /`replace` and `every`/],
    [{ notAfter: 1 }, /`replace` and `notAfter`/]
  ]
  for (const [options, message] of invalid)
    t.match(await sim.rejection(queue.add(0, { ...replacing, ...options })), { code: 'BAD_REQUEST', message })
  q.work((_, { sleep }) => sleep(1_000))
  await q.untilStarted(1)
  await sim.end(db.transact(async tx => (await tx.in(queue).unschedule(id)) && tx.in(queue).add('new', replacing)))
  t.match(await sim.rejection(queue.schedule(id, 0, { every: '1s' })), { message: /is no schedule/ })
  await sim.rest(5_000)
  t.same([q.started, await q.keys()], [['run', 'new'], []])
})

void t.test('`complete` calls its function without waiting for a read of the replacement', async t => {
  const q = await SimQueue.start(t)
  const waits: number[] = []
  await replace(q, 0)
  q.work(job => {
    const calledAt = q.sim.now
    return job.complete(() => waits.push(q.sim.now - calledAt))
  })
  await q.untilStarted(1)
  t.same(waits, [0])
})
