// A group is listed as long as a key has its name, and `empty` deletes those keys. In virtual time.
import t from 'tap'
import { deleteGroupTraces } from '../../lib/queue/store/group-traces.ts'
import { jobTableOf } from '../helpers/sim/group-visits.ts'
import { SimQueue } from '../helpers/sim/sim-queues.ts'

const name = 'ann@example.org'
const rate = { max: 1, per: '30d' }

void t.test('no key and no value has the name of an emptied group, whatever it has gone through', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const group = queue.group(name)
  const work = async (jobs: string[], limits: object): Promise<void> => {
    await sim.end(Promise.all(jobs.map(id => queue.add(id, { id, remember: 0, group: { name, ...limits } }))))
    const { worker } = q.work(({ id }) => id === 'fails' && Promise.reject(new Error('no')), { backoff: '1d' })
    await sim.rest(300)
    await sim.end(worker.stop())
  }
  const pasts = {
    'it waits for its rate': () => work(['a', 'b'], { rate }),
    'its jobs are completed': () => work(['a'], { rate }),
    'its last job was removed': () => work(['a', 'b'], { rate }).then(() => sim.end(queue.remove('b'))),
    'it waits for a retry': () => work(['fails', 'b'], { concurrency: 1 }),
    'it has several tickets': () =>
      sim.end(Promise.all([0, 1].map(priority => queue.add(0, { group: name, priority }))))
  }
  const traces = async () => [
    (await sim.end(queue.groups())).length,
    JSON.stringify(await sim.end(q.db.namespace('\0jobqueue\0').range().toArray())).includes(name)
  ]
  for (const scope of [group, queue]) {
    for (const [past, live] of Object.entries(pasts)) {
      await live()
      t.same(await traces(), [1, true], past)
      await sim.end(scope.empty())
      t.same(await traces(), [0, false], past)
    }
  }
})

void t.test('a rate outlasts the jobs of its group, the removal of dead jobs, and that of other groups', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const add = () => sim.end(queue.add(0, { group: { name, rate } }))
  q.work()
  await add()
  await q.untilStarted(1)
  await sim.end(Promise.all([queue.empty(['dead']), queue.group('ann').empty()]))
  await add()
  await sim.rest(500)
  const keys = await q.keys()
  await sim.end(deleteGroupTraces({ jobs: jobTableOf(q) }, {}))
  t.same([q.runs.length, await q.keys()], [1, keys], 'a group that has got a new job keeps its keys')
})

void t.test('the tickets of schedules and of `resume` are no groups', async t => {
  const { sim, queue } = await SimQueue.start(t)
  await sim.end(Promise.all([queue.schedule('tick', 0, { every: '1h' }), queue.pause().then(() => queue.resume())]))
  t.same(await sim.end(queue.groups()), [])
})
