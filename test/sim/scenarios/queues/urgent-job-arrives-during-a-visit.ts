// A worker claims the last urgent job of a group, while a producer adds another one and relies on the group's ticket.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { visitGroup } from '../../../helpers/sim/group-visits.ts'
import { SimQueue } from '../../../helpers/sim/sim-queues.ts'

export async function scenario(): Promise<void> {
  const q = await SimQueue.withSeed(1)
  const add = (data: string, priority: number) => q.queue.add(data, { group: 'g', priority })
  await q.sim.end(Promise.all([add('claimed', 9), add('routine', 0), q.queue.add('medium', { priority: 5 })]))
  await visitGroup(q, 1, () => add('urgent', 9))
  q.work()
  await q.untilStarted(3)
  check(q.started.join() === 'urgent,medium,routine', 'IF3', () => `the jobs start as ${q.started.join()}`)
}
