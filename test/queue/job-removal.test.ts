// Removing a job whose record does not name its position, in virtual time.
import t from 'tap'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

void t.test('an active job with a malformed record is removed only with force', async t => {
  for (const options of [{}, { group: 'g' }]) {
    const q = await SimQueue.start(t)
    const { sim, queue } = q
    await sim.end(queue.add('x', { id: 'x', ...options }))
    q.work(() => never)
    await q.untilStarted(1)
    await sim.end(q.db.namespace('\0jobqueue\0jobs\0').put('job/x', 'edited'))
    t.same([await sim.end(queue.remove('x')), await sim.end(queue.counts())], [false, { ...noJobs, active: 1 }])
    t.same([await sim.end(queue.remove('x', { force: true })), await sim.end(queue.counts())], [true, noJobs])
  }
})
