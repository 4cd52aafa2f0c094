// What `schedule` does with the next run after the clock of the cluster has gone back. In virtual time.
import fc from 'fast-check'
import { type Test, t } from 'tap'
import { timeMax } from '../../lib/queue/format/queue-keys.ts'
import { correctedRunTime } from '../../lib/queue/format/schedule-times.ts'
import type { JobScheduleOptions } from '../../lib/queue/queue.ts'
import { never, SimQueue } from '../helpers/sim/sim-queues.ts'

const hourMs = 3_600_000
const midnight = 24_000 * hourMs
const frequent = [{ every: '2s' }, { cron: '*/2 * * * * *' }] as const

/** Each call comes from a new client, as it does after a restart. */
async function start(t: Test, timing: JobScheduleOptions) {
  const q = await SimQueue.start(t)
  const setClock = async (hours: number): Promise<void> => {
    q.sim.cluster.nodes[0]!.setWallClock(() => midnight + hours * hourMs + q.sim.now)
    await q.sim.rest(100)
  }
  const declare = (options = timing, data = 0) => q.sim.end(q.producer(0).schedule('s', data, options))
  /** Lets a worker run for 5 s, and returns the number of its attempts. */
  const work = async (...args: Parameters<SimQueue['work']>): Promise<number> => {
    const before = q.runs.length
    const { worker } = q.work(...args)
    await q.sim.rest(5_000)
    await q.sim.end(worker.stop())
    return q.runs.length - before
  }
  const runNow = () => q.sim.end(q.producer(0).runNow('s'))
  await setClock(8)
  await declare()
  return { q, setClock, declare, work, runNow }
}

void t.test('a schedule runs again when it is declared after a clock that was ahead is corrected', async t => {
  for (const timing of frequent) {
    for (const kind of ['alone', 'with new data', 'after an extra run']) {
      const { setClock, declare, work, runNow } = await start(t, timing)
      await work()
      t.equal(await declare(), 'unchanged')
      await setClock(0)
      if (kind === 'after an extra run') t.strictSame([await runNow(), await work()], [true, 1])
      const data = kind === 'with new data' ? 1 : 0
      t.strictSame([await declare(timing, data), await declare(timing, data)], ['updated', 'unchanged'], kind)
      t.ok([2, 3].includes(await work()), kind)
    }
  }
})

void t.test('a clock that is eight hours behind repeats no daily run', async t => {
  for (const timing of [{ every: '1d' }, { cron: '3 0 8 * * *' }] as const) {
    const { setClock, declare, work } = await start(t, timing)
    t.equal(await work(), 1)
    await setClock(0)
    t.equal(await declare(), 'unchanged')
    await setClock(8)
    t.equal(await work(), 0)
  }
})

void t.test('a first run keeps its time, also after an extra run', async t => {
  for (const timing of frequent) {
    const { declare, work, runNow } = await start(t, { ...timing, delay: '1h' })
    t.equal(await declare(timing), 'unchanged')
    t.strictSame([await runNow(), await work(), await declare(timing), await work()], [true, 1, 'unchanged', 0])
  }
})

void t.test('a retry, an active run and the start of a new timing keep their times', async t => {
  const retried = await start(t, frequent[0])
  await retried.work()
  await retried.work(() => Promise.reject(new Error('no')), { backoff: () => hourMs })
  await retried.setClock(0)
  t.equal(await retried.declare(), 'unchanged')

  const changed = await start(t, { every: '1h' })
  await changed.work()
  await changed.declare({ every: '2s', delay: '2h' })
  t.equal(await changed.declare({ every: '2s' }), 'unchanged')

  const { q, work, setClock, declare } = await start(t, frequent[0])
  await work()
  q.work(() => never)
  await q.untilStarted(q.runs.length + 1)
  await setClock(0)
  t.equal(await declare(), 'unchanged')
})

const plannedFor = (time: number) => ({
  position: '',
  failures: 0,
  error: null,
  rememberMs: 0,
  time,
  plannedAt: time,
  workerPlannedAt: time
})

void t.test('a run moves to the first skipped time exactly if two or more would be skipped', async t => {
  const timings = fc.constantFrom({ everyMs: 5_000 }, { everyMs: timeMax, cron: '*/5 * * * * *' })
  const moments = fc.nat(40).map(seconds => seconds * 1_000)
  const property = fc.property(timings, moments, fc.option(moments), (timing, now, begin) => {
    const skipped = [5_000, 10_000, 15_000, 20_000, 25_000].filter(time => time > now && time >= (begin ?? 0))
    const expected = skipped.length < 2 ? null : skipped[0]
    return correctedRunTime({ ...plannedFor(30_000), ...timing }, now, begin) === expected
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 300 }))
  const job = { ...plannedFor(hourMs), everyMs: 10 }
  t.equal(correctedRunTime(job, hourMs - 50, null), null, 'clocks that agree may differ a little')
  t.equal(correctedRunTime({ ...job, failures: 1 }, 0, null), null, 'an immediate retry')
  t.equal(correctedRunTime({ ...job, time: 2 * hourMs }, 0, null), null, 'a postponed run')
  t.equal(correctedRunTime({ ...job, workerPlannedAt: 1 }, 0, null), null, 'an earlier release has planned it')
  t.equal(correctedRunTime({ ...job, ...plannedFor(timeMax), cron: '* * * * *' }, 0, null), null, 'it is parked')
})
