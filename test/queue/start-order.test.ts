// The order in which workers start due jobs and the turns of groups, also when they compete for them.
import t, { type Test } from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { never, SimQueue } from '../helpers/sim/sim-queues.ts'

const numbers = (length: number): number[] => Array.from({ length }, (_, at) => at)

void t.test('workers that collide still start urgent jobs first, and no more than they have slots for', async t => {
  const q = await SimQueue.start(t)
  const priorities = [...numbers(40).map(at => at + 1), ...numbers(80).map(() => 0)]
  await q.sim.end(Promise.all(priorities.map(priority => q.queue.add(priority, { priority }))))
  for (const _ of numbers(6)) q.work(() => never, { concurrency: 4 })
  await q.untilStarted(24)
  t.same(
    numbers(6).map(number => q.runs.filter(({ worker }) => worker === number).length),
    [4, 4, 4, 4, 4, 4]
  )
  t.same(new Set(q.started), new Set(numbers(24).map(at => 40 - at)))
})

void t.test('a group keeps its turn if the clocks of all its workers show the same millisecond', async t => {
  const q = await SimQueue.start(t)
  const { db } = q
  const freeze = ({ internals }: typeof db): unknown =>
    Object.assign(internals.session.context.env, { wallClock: () => 1000 })
  freeze(db)
  await q.sim.end(Promise.all(numbers(4).map(at => q.queue.add(at, { group: 'g' }))))
  for (const at of numbers(4)) {
    freeze(q.work(() => never).db)
    await q.untilStarted(at + 1, 500)
    const tickets = (await q.keys()).filter(key => /^due\.#[0-9a-f]{16}!g$/.test(key))
    t.equal(tickets.length, at < 3 ? 1 : 0)
  }
  t.same([q.started, q.errors], [numbers(4), []])
})

/** The calls with which this many workers of one slot each work off a backlog. */
async function callsForBacklog(t: Test, workers: number, jobs: number): Promise<{ reads: number; writes: number }> {
  const { sim, queue } = await SimQueue.start(t)
  let [writes, started] = [0, 0]
  const observe = (call: { promise: Promise<never> }): Promise<never> => {
    if ('command' in call) writes++
    return call.promise
  }
  await sim.end(Promise.all(numbers(jobs).map(at => queue.add(at))))
  for (const _ of numbers(workers)) createQueue(sim.client({ observe }).db, 'jobs').work(() => started++, { ttl: '1h' })
  t.ok(await sim.cluster.runAsync(60_000, () => started === jobs))
  return { reads: sim.cluster.nodes[0]!.node!.counters.reads, writes }
}

void t.test('a worker without collisions reads ahead', async t => {
  const { reads } = await callsForBacklog(t, 1, 100)
  t.ok(reads < 100, `${reads} reads for 100 jobs`)
})

void t.test('workers that have collided pick from a wider part of the head, so most claims succeed', async t => {
  const { writes } = await callsForBacklog(t, 8, 100)
  t.ok(writes < 4 * 100, `${writes} writes for the claims and completions of 100 jobs`)
})
