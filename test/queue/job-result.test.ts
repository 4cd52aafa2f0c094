// Waiting for the result of a job, in virtual time.
import { getEventListeners } from 'node:events'
import t from 'tap'
import { SimQueue } from '../helpers/sim/sim-queues.ts'

void t.test('a job that is added again does not inherit the result of the earlier one', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const options = { id: 'x', remember: 0, keepResult: '1h' }
  q.work(({ data }) => data)
  await sim.end(queue.add('old', options))
  t.same(await sim.end(queue.result('x')), { state: 'completed', value: 'old' })
  await sim.end(queue.add('new', { id: 'x', delay: '1m' }))
  await sim.end(queue.remove('x'))
  t.equal(await sim.end(queue.result('x')), null)
})

void t.test('a job that is refused for its id leaves the result of the earlier one', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const options = { id: 'x', keepResult: '1h' }
  q.work(({ data }) => data)
  await sim.end(queue.add('old', options).then(() => queue.result('x')))
  t.match(await sim.end(queue.add('new', options)), { added: false })
  t.same(await sim.end(queue.result('x')), { state: 'completed', value: 'old' })
})

void t.test('a signal ends the wait for a result, and keeps no listener of a wait that has ended', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const [aborted, kept] = [new AbortController(), new AbortController()]
  const reason = new Error('enough')
  await sim.end(queue.add(1, { id: 'x', keepResult: '1h' }))
  const result = queue.result('x', { signal: kept.signal })
  sim.cluster.world.after(500, null, () => aborted.abort(reason))
  t.equal(await sim.rejection(queue.result('x', { signal: aborted.signal })), reason)
  t.equal(await sim.rejection(queue.result('x', { signal: aborted.signal })), reason, 'also if it was aborted before')
  q.work()
  t.match(await sim.end(result), { state: 'completed' })
  t.same(getEventListeners(kept.signal, 'abort'), [])
})
