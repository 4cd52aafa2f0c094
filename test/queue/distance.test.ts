// Workers and `empty` far from their node, where they overlap their requests. Time is virtual.
import t, { type Test } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Store } from '../../lib/client/store.ts'
import { pausedKey, type QueueSection, sections } from '../../lib/queue/format/queue-keys.ts'
import type { AddOptions } from '../../lib/queue/queue.ts'
import { JobTable } from '../../lib/queue/store/job-table.ts'
import { readQueueFront } from '../../lib/queue/worker/queue-front.ts'
import { noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const roundTripMs = 150
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at)
const roundTrips = (ms: number): number => Math.round(ms / roundTripMs)

async function farBacklog(t: Test, count: number, options: AddOptions = {}): Promise<SimQueue> {
  const q = await SimQueue.start(t)
  await q.sim.end(Promise.all(numbers(count).map(at => q.queue.add(at, options))))
  q.sim.cluster.memoryNetwork.delayMs = () => roundTripMs / 2
  return q
}

void t.test('a worker fills its slots in order in each round trip, also beside delayed jobs', async t => {
  const q = await farBacklog(t, 80)
  for (const priority of [0, 1]) await q.sim.end(q.queue.add('later', { delay: '1h', priority }))
  q.work(() => {}, { concurrency: 8 })
  await q.untilStarted(80)
  t.strictSame([q.started, q.errors], [numbers(80), []])
  t.equal(roundTrips(q.runs[79]!.at - q.runs[0]!.at), 9)
})

void t.test('urgent jobs of each kind pass a backlog, and a pause stops it', async t => {
  const q = await farBacklog(t, 60)
  q.work()
  await q.untilStarted(3)
  for (const options of [{}, { group: 'g' }, { delay: 1 }]) {
    await q.sim.end(q.queue.add('urgent', { priority: 1, ...options }))
    const before = q.runs.length
    await q.untilStarted(before + 5)
    t.ok(q.started.slice(before, before + 3).includes('urgent'), JSON.stringify(options))
  }
  await q.sim.end(q.queue.pause())
  await q.sim.rest(10)
  const before = q.runs.length
  await q.sim.rest(2000)
  t.equal(q.runs.length, before)
  await q.sim.end(q.queue.resume())
  await q.untilStarted(63)
  t.strictSame([q.started.filter(data => data !== 'urgent'), q.errors], [numbers(60), []])
})

void t.test('a worker that stops during a claim and its read runs the claimed jobs', async t => {
  const q = await farBacklog(t, 20)
  const { worker } = q.work()
  await q.untilStarted(3)
  const started = q.runs.length + 1
  await q.sim.end(worker.stop())
  const counts = await q.sim.end(q.queue.counts())
  t.strictSame([q.started, counts, q.errors], [numbers(started), { ...noJobs, waiting: 20 - started }, []])
})

void t.test('the front is the same whichever sections are expected to be crowded', async t => {
  const { sim, db } = await SimQueue.start(t)
  const jobs = new JobTable(db.sub('front/', 'bytes'))
  const names = Object.keys(sections) as QueueSection[]
  const stored = names.map((name, at) => numbers(1 + (at % 4)).map(id => `${sections[name].from}#00${id}`))
  await sim.end(Promise.all(stored.flat().map(key => jobs.store.put(key, new Uint8Array(0)))))
  const keysOf = async (crowded: QueueSection[]): Promise<string[]> =>
    (await sim.end(readQueueFront(jobs, 3, {}, crowded))).entries.map(({ key }) => key)
  const expected = stored.flatMap(keys => keys.slice(0, 3))
  for (const subset of numbers(2 ** names.length))
    t.strictSame(await keysOf(names.filter((_, at) => (subset >> at) & 1).toReversed()), expected)
  await sim.end(jobs.store.put(pausedKey, new Uint8Array(0)))
  t.strictSame(await keysOf(names), [])
})

void t.test('`empty` takes one more round trip for each further batch of jobs', async t => {
  const tripsFor = async (count: number): Promise<number> => {
    const q = await farBacklog(t, count, { group: 'g' })
    const begunAt = q.sim.now
    t.equal(await q.sim.end(q.queue.empty()), count)
    const ms = q.sim.now - begunAt
    t.strictSame(await q.keys(), [])
    return roundTrips(ms)
  }
  t.strictSame([await tripsFor(1), await tripsFor(201)], [12, 13])
})

void t.test('`empty` counts the batch that it is removing when the read for the next one fails', async t => {
  const { sim, queue } = await farBacklog(t, 201, { group: 'g' })
  let reads = 0
  const refusal = new StrettoError('UNAVAILABLE', 'refused', { fate: 'not-applied' })
  t.capture(Store.prototype, 'get', () => (++reads > 200 ? Promise.reject(refusal) : Promise.resolve(null)))
  t.match(await sim.rejection(queue.empty()), { fate: 'unknown', message: /at least 200 jobs are removed/ })
  t.strictSame(await sim.end(queue.counts()), { ...noJobs, waiting: 1 })
})
