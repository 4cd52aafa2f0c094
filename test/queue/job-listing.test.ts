// A list of jobs shows one revision, although it takes several reads. In virtual time.
import t from 'tap'
import { SimQueue } from '../helpers/sim/sim-queues.ts'

void t.test('while one job after the other replaces the last, each list has exactly one', async t => {
  const { sim, queue, db } = await SimQueue.start(t)
  await sim.end(queue.add(0, { id: '0' }))
  const counts: number[] = []
  for (let at = 0; at < 20; at++) {
    const replacing = db.transact(async tx => {
      await tx.in(queue).remove(String(at))
      tx.in(queue).add(0, { id: String(at + 1), group: at % 2 === 0 ? 'g' : undefined })
    })
    await sim.rest(at / 4)
    const [{ jobs }] = await sim.end(Promise.all([queue.list('waiting'), replacing]))
    counts.push(jobs.length)
  }
  t.same(new Set(counts), new Set([1]))
})
