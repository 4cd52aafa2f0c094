// The line of the idle workers, without workers that would take the jobs. In virtual time.

import t, { type Test } from 'tap'
import { parseWorkerOptions } from '../../lib/queue/queue-options.ts'
import { JobTable } from '../../lib/queue/store/job-table.ts'
import { Lookout } from '../../lib/queue/worker/lookout.ts'
import { readQueueFront } from '../../lib/queue/worker/queue-front.ts'
import { Wakeup } from '../../lib/queue/worker/wakeup.ts'
import { WorkerContext } from '../../lib/queue/worker/worker-context.ts'
import { SimQueue } from '../helpers/sim/sim-queues.ts'

async function lineUp(t: Test, { sim }: SimQueue, { db } = sim.client()) {
  const jobs = new JobTable(db.namespace('\0jobqueue\0jobs\0').internals.raw)
  const settings = parseWorkerOptions({ ttl: '3s', onError: error => t.error(error) }, 'jobs', () => 0)
  const notices: string[] = []
  const lookout = new Lookout(new WorkerContext(jobs, settings, data => data), ({ kind }) => notices.push(kind))
  const front = await sim.end(readQueueFront(jobs, 9, {}))
  const reads = t.capture(jobs.store, 'range', jobs.store.range)
  for (const _ of [1, 2]) lookout.enter(front)
  await sim.rest(100)
  return { lookout, notices, reads, jobs }
}

void t.test('the first in line watches, until it steps back or leaves', async t => {
  const q = await SimQueue.start(t)
  const line = [await lineUp(t, q), await lineUp(t, q), await lineUp(t, q)]
  const watcherAfter = async (at: number, ...calls: ('stepBack' | 'leave')[]): Promise<number> => {
    for (const call of calls) line[at]!.lookout[call]()
    await q.sim.rest(100)
    return line.findIndex(({ lookout }) => lookout.isWatching)
  }
  await q.sim.end(q.queue.add(0, { delay: '1h' }))
  t.same([await watcherAfter(1, 'stepBack'), await watcherAfter(0, 'stepBack')], [0, 1])
  t.same(
    line.map(({ notices }) => notices),
    [['changes-missed', 'entries-added', 'changes-missed'], ['changes-missed'], []]
  )
  t.same(
    [await watcherAfter(2, 'leave'), await watcherAfter(1, 'leave', 'stepBack'), await watcherAfter(0, 'leave')],
    [1, 0, -1]
  )
  await q.sim.end(Promise.all(line.map(({ lookout }) => lookout.ended)), 100)
})

void t.test(
  'the next in line reads nothing until a job is due, and then replaces a holder that has not taken it',
  async t => {
    const q = await SimQueue.start(t)
    await q.sim.end(Promise.all(['12s', '1h'].map(delay => q.queue.add(0, { delay }))))
    const [holder, next] = [await lineUp(t, q), await lineUp(t, q)]
    await q.sim.rest(12_500)
    t.same([next.reads().length, next.notices], [0, []])
    t.ok(await q.sim.cluster.runAsync(1500, () => next.lookout.isWatching))
    await q.sim.end(q.queue.empty())
    await q.sim.rest(3000)
    t.equal(holder.lookout.isWatching, false)
    next.lookout.leave()
    t.ok(await q.sim.cluster.runAsync(200, () => holder.lookout.isWatching), 'which has lined up again')
  }
)

void t.test('a holder keeps its place over a job that is not due, or if it belongs to the same client', async t => {
  const q = await SimQueue.start(t)
  const client = q.sim.client()
  const [holder, next] = [await lineUp(t, q, client), await lineUp(t, q, client)]
  await q.sim.end(q.queue.add(0, { delay: '1h' }))
  await q.sim.rest(5000)
  t.same([next.reads().length, next.notices], [1, []])
  await q.sim.end(q.queue.add(0))
  await q.sim.rest(2100)
  t.same([next.notices[0], holder.lookout.isWatching, next.lookout.isWatching], ['changes-missed', true, false])
})

void t.test('a worker that has lost its place while it was paused lines up again without an error', async t => {
  const q = await SimQueue.start(t)
  const client = q.sim.client()
  const [holder, next] = [await lineUp(t, q), await lineUp(t, q, client)]
  q.sim.halt(client, 5000)
  await q.sim.rest(5500)
  holder.lookout.leave()
  t.ok(await q.sim.cluster.runAsync(300, () => next.lookout.isWatching))
})

void t.test('a worker that leaves the line during its check does not remove the holder', async t => {
  const q = await SimQueue.start(t)
  const [holder, { lookout, jobs }] = [await lineUp(t, q), await lineUp(t, q)]
  const holders = jobs.store.holders.bind(jobs.store)
  let read: ReturnType<typeof holders> | undefined
  jobs.store.holders = (...parameters) => {
    lookout.leave()
    read = lookout.ended.then(() => holders(...parameters))
    return read
  }
  await q.sim.end(q.queue.add(0))
  await q.sim.rest(4000)
  await t.rejects(read!, 'the read of the holder is aborted')
  t.ok(holder.lookout.isWatching)
})

void t.test('a sleep ends immediately if it was woken or aborted before it began', async t => {
  const { sim, db } = await SimQueue.start(t)
  const wakeup = new Wakeup(db.internals.session.context.env)
  const isWoken = (signal = new AbortController().signal) => sim.end(wakeup.wait(signal, 500))
  t.same([await isWoken(), await isWoken(AbortSignal.abort())], [false, true])
  wakeup.set()
  t.ok(await sim.end(wakeup.wait(new AbortController().signal), 100))
})
