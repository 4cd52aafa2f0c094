// A group is paused while it has a job and a ticket. A worker visits it, and must leave the job until the pause ends.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimQueue } from '../../../helpers/sim/sim-queues.ts'

export async function scenario(): Promise<void> {
  const q = await SimQueue.withSeed(1)
  const group = q.queue.group('g')
  await q.sim.end(q.queue.add('job', { group: 'g' }))
  await q.sim.end(group.pause())
  q.work()
  await q.sim.rest(1_000)
  check(q.runs.length === 0, 'IF3', () => 'a job has started although its group is paused')
  await q.sim.end(group.resume())
  await q.untilStarted(1)
}
