// Schedules: their times, their declaration, and their runs. In virtual time.

import t from 'tap'
import { nextCronTime, parkedPrefix } from '../../lib/queue/format/schedule-times.ts'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const fail = (): Promise<never> => Promise.reject(new Error('no'))

function cronTimes(cron: string, timeZone: string, from: string, count: number): string[] {
  let time = Date.parse(from)
  return Array.from({ length: count }, () =>
    new Date((time = nextCronTime(cron, timeZone, time))).toISOString().slice(5, 16)
  )
}

void t.test('a fixed time of day runs once on the days on which daylight saving changes', async t => {
  const berlin = (cron: string, from: string, count = 3): string[] => cronTimes(cron, 'Europe/Berlin', from, count)
  t.same(berlin('0 8 * * *', '2027-03-27T00:00Z', 2), ['03-27T07:00', '03-28T06:00'])
  t.same(berlin('30 2 * * *', '2027-03-27T00:00Z'), ['03-27T01:30', '03-28T01:00', '03-29T00:30'], 'a missing time')
  t.same(berlin('30 2 * * *', '2027-10-30T00:00Z'), ['10-30T00:30', '10-31T00:30', '11-01T01:30'], 'a repeated time')
  t.same(berlin('30 2,14 * * *', '2027-10-31T00:00Z', 2), ['10-31T00:30', '10-31T13:30'], 'in a list')
  t.same(berlin('30 * * * *', '2027-10-31T00:00Z'), ['10-31T00:30', '10-31T01:30', '10-31T02:30'], 'a wildcard')
})

void t.test('each run has an id of its own, which its attempts share, also as a dead job', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.schedule('s', 0, { cron: '*/10 * * * * *' }))
  q.work(() => q.runs.length <= 2 && fail(), { attempts: 2, backoff: 10 })
  await q.untilStarted(3)
  await q.sim.end(q.queue.retryAll())
  await q.untilStarted(4)
  await q.sim.end(q.queue.runNow('s'))
  await q.untilStarted(6)
  const ids = q.runs.map(({ job }) => job.runId)
  t.same(ids.toSpliced(4, 1), ['s@10000', 's@10000', 's@20000', 's@10000', 's@30000'])
  t.same(
    q.runs.map(({ job }) => `s@${job.plannedAt}`),
    ids
  )
  t.equal(new Set(ids).size, 4, 'the extra run has another id')
})

void t.test('a schedule runs once for all the runs that it has missed, and an extra run keeps its times', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.schedule('s', 0, { every: '10s', at: 10_000 }))
  await q.sim.rest(45_000 - q.sim.now)
  q.work()
  await q.untilStarted(1)
  await q.sim.end(q.queue.runNow('s'))
  await q.untilStarted(4)
  t.same(
    q.runs.map(({ at }) => Math.floor(at / 1000)),
    [45, 45, 50, 60]
  )
})

void t.test(
  'declaring a schedule again updates it in each of its states, and never moves an unchanged one',
  async t => {
    for (const state of ['delayed', 'waiting', 'active']) {
      const q = await SimQueue.start(t)
      const declare = (data: string, options: object) => q.sim.end(q.queue.schedule('s', data, options))
      const first = { every: '1h', delay: state === 'delayed' ? '1h' : 0 }
      t.equal(await declare('old', first), 'added')
      const { time } = (await q.sim.end(q.queue.get('s')))!
      const work = (): unknown => q.work((_, { sleep }) => sleep(1000))
      if (state === 'active') work()
      await q.sim.rest(500)
      t.same([await declare('old', first), (await q.sim.end(q.queue.schedules()))[0]!.time], ['unchanged', time])
      t.equal(await declare('new', { every: '5s', group: 'g', priority: 3 }), 'updated')
      t.match(await q.sim.end(q.queue.schedules()), [
        { id: 's', data: 'new', every: 5000, group: 'g', priority: 3, state }
      ])
      if (state !== 'active') work()
      await q.untilStarted(3, 16_000)
      t.same(q.started, [state === 'active' ? 'old' : 'new', 'new', 'new'])
      t.equal(await q.sim.end(q.queue.unschedule('s')), true)
      t.same([await q.sim.end(q.queue.schedules()), q.runs[2]!.job.signal.aborted], [[], false])
      await q.sim.rest(12_000)
      t.same([q.runs.length, await q.keys(), q.errors], [3, [], []])
    }
  }
)

void t.test('`add` with `every` and `notAfter` updates a schedule, or is never applied once it is late', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const add = (data: string, notAfter: string | number) =>
    queue.add(data, { id: 's', every: '1d', delay: '1h', notAfter })
  t.match(await sim.end(add('first', '20s')), { added: true })
  t.match(await sim.end(add('second', '20s')), { added: false })
  t.match(await sim.rejection(add('late', 1)), { code: 'TIMED_OUT', fate: 'not-applied' })
  t.match(await sim.end(queue.get('s')), { data: 'second' })
})

void t.test('`add` with `every` updates too, also in a transaction, and neither takes the id of a job', async t => {
  const { sim, queue, db } = await SimQueue.start(t)
  await sim.end(Promise.all([queue.add(1, { id: 's', every: '1d', delay: '1h' }), queue.add(1, { id: 'job' })]))
  await sim.end(db.transact(tx => tx.in(queue).add(2, { id: 's', every: '7d' })))
  t.match(await sim.end(queue.get('s')), { data: 2, every: 604_800_000, state: 'delayed' })
  await sim.end(db.transact(tx => tx.in(queue).schedule('s', 3, { cron: '0 8 * * *' })))
  t.match(await sim.end(queue.get('s')), {
    data: 3,
    cron: '0 8 * * *',
    timeZone: 'UTC',
    time: 8 * 3_600_000,
    every: undefined
  })
  t.match(await sim.end(queue.add(2, { id: 'job', every: '1d' })), { added: false })
  t.match(await sim.rejection(queue.schedule('job', 2, { every: '1d' })), {
    message: /belongs to a job that is no schedule/
  })
  t.same(
    [await sim.end(queue.unschedule('job')), await sim.end(queue.counts())],
    [false, { ...noJobs, waiting: 1, delayed: 1 }]
  )
})

void t.test('emptying a queue or a group keeps the schedules', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const all = { a: { delay: '1h' }, b: {}, c: { group: 'g' }, d: { group: 'g', delay: '1h' } }
  for (const [id, options] of Object.entries(all))
    await sim.end(Promise.all([queue.schedule(id, 0, { every: '1d', ...options }), queue.add(0, options)]))
  t.same([await sim.end(queue.group('g').empty()), await sim.end(queue.empty())], [2, 2])
  t.same(
    (await sim.end(queue.schedules())).map(({ id }) => id),
    Object.keys(all)
  )
})

void t.test('retried runs overlap neither each other nor their schedule, and hold up no other schedule', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.schedule('a', 'a', { every: 100 }))
  let [isDown, running, most] = [true, 0, 0]
  const run = async (sleep: (ms: number) => Promise<void>): Promise<void> => {
    most = Math.max(most, ++running)
    await sleep(250)
    running--
  }
  for (const _ of [1, 2])
    q.work(({ data }, { sleep }) => (data === 'b' ? null : isDown ? fail() : run(sleep)), {
      concurrency: 8,
      attempts: 1
    })
  await q.untilStarted(80)
  isDown = false
  await q.sim.rest(100)
  t.ok((await q.sim.end(q.queue.retryAll())) >= 80)
  await q.sim.end(q.queue.schedule('b', 'b', { every: '1h' }))
  await q.sim.rest(1500)
  t.ok(q.started.includes('b'))
  await q.sim.end(q.queue.unschedule('a'))
  await q.sim.rest(30_000)
  t.same([most, await q.sim.end(q.queue.counts())], [1, { ...noJobs, delayed: 1 }])
})

void t.test('a run that outlasts its interval is not overlapped, and invalid schedules are refused', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.schedule('s', 0, { every: 100 }))
  q.work(() => never, { concurrency: 4 })
  await q.sim.rest(2000)
  t.equal(q.runs.length, 1)
  const invalid = [
    [{}, /either `every` or `cron`/],
    [{ every: '1h', cron: '* * * * *' }, /either/],
    [{ every: '1h', timeZone: 'UTC' }, /requires `cron`/],
    [{ cron: '* * * * *', timeZone: 'Mars/Olympus' }, /name of a time zone/],
    [{ cron: '61 * * * *' }, /cron expression .* is invalid/],
    [{ cron: '* * * *' }, /is invalid/],
    [{ cron: '2030-01-01T08:00:00' }, /five fields/],
    [{ cron: '0 0 30 2 *' }, /fits no day/],
    [{ cron: '* * * * *', keepResult: '1m' }, /keepResult/]
  ] as const
  for (const [options, message] of invalid)
    t.match(await q.sim.rejection(q.queue.schedule('x', 0, options)), { code: 'BAD_REQUEST', message })
})

void t.test('a new timing does not make a run due before the start of its schedule', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const at = Math.floor(sim.now) + 30 * 86_400_000
  for (const timing of [{ every: '1h' }, { every: '2h' }, { cron: '0 8 * * *' }, { cron: '0 9 * * *' }] as const) {
    await sim.end(queue.schedule('s', 0, { ...timing, at }))
    const { time } = (await sim.end(queue.schedules()))[0]!
    t.ok(time >= at && time <= at + 86_400_000, JSON.stringify(timing))
  }
})

void t.test('a schedule that is removed during an attempt gets no further one', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const ids = ['fails', 'postpones']
  for (const id of ids) await sim.end(queue.schedule(id, 0, { every: '1h' }))
  q.work((job, { sleep }) => sleep(1_000).then(() => (job.id === 'fails' ? fail() : job.postpone(100))), {
    concurrency: 2
  })
  await q.untilStarted(2)
  for (const id of ids) await sim.end(queue.unschedule(id))
  await sim.rest(10_000)
  t.same([q.runs.length, await q.keys()], [2, []])
})

void t.test('schedules whose ids look like those of dead runs do not wait for each other', async t => {
  const q = await SimQueue.start(t)
  for (const id of ['sync@1', 'sync@2']) await q.sim.end(q.queue.schedule(id, id, { every: '1h' }))
  q.work(() => never, { concurrency: 2 })
  await q.sim.rest(5_000)
  t.same(q.started, ['sync@1', 'sync@2'])
})

void t.test('in a transaction, the later one of a declaration and a removal counts', async t => {
  const { sim, db, queue } = await SimQueue.start(t)
  for (const isRemovalLast of [false, true]) {
    const change = db.transact(async tx => {
      if (!isRemovalLast) await tx.in(queue).remove('s')
      tx.in(queue).schedule('s', isRemovalLast, { every: '1h' })
      if (isRemovalLast) await tx.in(queue).remove('s')
    })
    await sim.end(change)
    t.equal((await sim.end(queue.schedules())).length, isRemovalLast ? 0 : 1)
  }
})

void t.test('an extra run keeps the start of a schedule, even if the timing changes meanwhile', async t => {
  const at = 30 * 86_400_000
  for (const [first, second] of [
    [{ cron: '0 0 * * *' }, { cron: '0 * * * *' }],
    [{ every: '1d' }, { every: '1h' }]
  ] as const) {
    for (const changesWhile of ['never', 'waiting', 'active']) {
      const q = await SimQueue.start(t)
      const declare = (timing: object) => q.sim.end(q.queue.schedule('s', 0, { ...timing, at }))
      await declare(first)
      await q.sim.end(q.queue.runNow('s'))
      if (changesWhile === 'waiting') await declare(second)
      q.work((_, { sleep }) => sleep(1_000))
      await q.untilStarted(1)
      if (changesWhile === 'active') await declare(second)
      await q.sim.rest(1_500)
      t.match(await q.sim.end(q.queue.get('s')), { state: 'delayed', time: at }, changesWhile)
    }
  }
})

void t.test('a schedule that is removed and declared anew during a run gets its new start', async t => {
  const at = 30 * 86_400_000
  for (const timing of [{ cron: '* * * * * *' }, { every: '1s' }] as const) {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    await sim.end(queue.schedule('s', 0, timing))
    q.work((_, { sleep }) => sleep(1_000))
    await q.untilStarted(1)
    await sim.end(queue.unschedule('s'))
    t.equal(await sim.end(queue.schedule('s', 0, { ...timing, at })), 'updated')
    await sim.end(queue.schedule('s', 'other data', timing))
    await sim.rest(1_500)
    t.match(await sim.end(queue.get('s')), { state: 'delayed', time: at })
  }
})

void t.test('a timing that means something else in another scheduler or country is refused', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const declare = (cron: string, timeZone = 'UTC') => queue.schedule('s', 0, { cron, timeZone })
  const refused = [
    [/remove the last field/, '0 12 * * ? *', '0 12 ? * 2 *', '0 9 ? * MON-FRI *', '0 9 1 * ? 2030'],
    [/as names/, '0 0 12 ? * 2', '0 12 ? * 2-6', '0 0 12 ? * 6#3'],
    [/time of the start/, '? * * * *', '0 0 * ? *'],
    [/both the day and the weekday/, '0 0 */2 * MON', '0 0 1-7 * */7'],
    [/option `timeZone`/, 'CRON_TZ=Asia/Tokyo 0 8 * * *', 'TZ=UTC @daily']
  ] as const
  for (const [message, ...crons] of refused)
    for (const cron of crons) t.match(await sim.rejection(declare(cron)), { code: 'BAD_REQUEST', message }, cron)
  for (const zone of ['BST', 'ist', 'EST'])
    t.match(await sim.rejection(declare('@daily', zone)), { code: 'BAD_REQUEST', message: /name of a place/ })
  t.equal(await sim.end(declare('@daily')), 'added')
  const clear = ['0 12 * * ?', '0 0 12 ? * FRI#3', '0 12 * * 1-5', '0 0 */2 * *', '0 0 */2 * +MON', '0 0 1-31/2 * MON']
  for (const cron of clear) t.equal(await sim.end(declare(cron)), 'updated', cron)
  for (const zone of ['utc', 'CET', 'Japan', 'Asia/Kolkata']) t.equal(await sim.end(declare('@daily', zone)), 'updated')
})

void t.test('further schedules in a time zone create no further formatter, which would take much memory', async t => {
  const { sim, queue } = await SimQueue.start(t)
  const declare = (id: string) => sim.end(queue.schedule(id, 0, { cron: '0 8 * * *', timeZone: 'Asia/Seoul' }))
  await declare('first')
  const formatters = t.capture(Intl, 'DateTimeFormat', Intl.DateTimeFormat)
  await declare('second')
  t.equal(formatters().length, 0)
})

void t.test('a late report of a parked schedule changes none that was planned or removed since', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue, db } = q
  await sim.end(queue.schedule('planned', 0, { cron: '0 8 * * *' }))
  q.work()
  await sim.rest(500)
  for (const id of ['planned', 'removed']) await sim.end(db.put(`\0jobqueue\0jobs\0${parkedPrefix}00000@${id}`, ''))
  await sim.rest(500)
  t.same([(await sim.end(queue.get('planned')))?.time, q.errors], [8 * 3_600_000, []])
})
