// Counting, listing and changing the jobs of one group. In virtual time.
import t from 'tap'
import { never, noJobs, SimQueue } from '../helpers/sim/sim-queues.ts'

const times = <T>(length: number, make: (at: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, at) => make(at)))

void t.test('a group is counted, listed, retried and emptied without touching the others', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const addAll = (data: string, options = {}) =>
    sim.end(Promise.all(['a', 'ab', undefined].map(group => queue.add(data, { group, ...options }))))
  q.work(({ data }) => (data === 'dead' ? Promise.reject(new Error('no')) : never), { attempts: 1, concurrency: 3 })
  await addAll('dead')
  await q.untilStarted(3)
  await addAll('active')
  await q.untilStarted(6)
  await addAll('waiting', { delay: 10, priority: 1 })
  await addAll('delayed', { delay: '1h' })
  await sim.end(times(700, () => queue.add('waiting', { group: 'ab' })))
  const one = { waiting: 1, delayed: 1, active: 1, dead: 1, paused: false, limits: {} }
  await sim.rest(100)
  t.same(await sim.end(queue.groups()), [
    { name: 'ab', ...one, waiting: 701 },
    { name: 'a', ...one }
  ])
  for (const state of ['waiting', 'delayed', 'active', 'dead'] as const)
    t.same(
      (await sim.end(queue.group('a').list(state))).jobs.map(({ data, group }) => [data, group]),
      [[state, 'a']]
    )
  const first = await sim.end(queue.group('ab').list('waiting', { limit: 600 }))
  t.equal((await sim.end(queue.group('ab').list('waiting', { limit: 600, cursor: first.cursor }))).jobs.length, 101)
  t.same([await sim.end(queue.group('ab').retryAll()), await sim.end(queue.group('ab').empty())], [1, 703])
  t.same(await sim.end(queue.group('a').stats()), { name: 'a', ...one })
  t.same(await sim.end(queue.counts()), { waiting: 2, delayed: 2, active: 3, dead: 2 })
})

void t.test('a paused group starts nothing, whatever is added or becomes due, and leaves no key after it', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await sim.end(queue.add('before', { group: 'a' }))
  await sim.end(queue.group('a').pause())
  q.work()
  await sim.rest(500)
  await sim.end(
    Promise.all([queue.add('urgent', { group: 'a', priority: 9, delay: 100 }), queue.add('other', { group: 'b' })])
  )
  await sim.rest(5000)
  const { revision } = await sim.end(q.db.read('x'))
  await sim.rest(5000)
  t.same([q.started, (await sim.end(q.db.read('x'))).revision], [['other'], revision])
  await sim.end(queue.group('a').resume())
  await q.untilStarted(3, 500)
  t.same([q.started, await q.keys()], [['other', 'urgent', 'before'], []])
})

void t.test('new limits apply to the backlog at once, and each job has its own again after them', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  const group = queue.group('a')
  await sim.end(times(20, at => queue.add(at, { group: { name: 'a', concurrency: 2, rate: { max: 1, per: '1h' } } })))
  q.work(() => never, { concurrency: 20 })
  const startsAfter = async (limits: Parameters<typeof group.setLimits>[0]): Promise<number> => {
    await sim.end(group.setLimits(limits))
    await sim.rest(1000)
    return q.runs.length
  }
  const rate = { max: 9, per: '1h' }
  t.same([await startsAfter({}), await startsAfter({ rate }), await startsAfter({ rate, concurrency: 5 })], [1, 2, 5])
  t.same([await startsAfter({ rate, concurrency: 15 }), await startsAfter({})], [9, 9])
  t.same(await sim.end(group.stats()), { name: 'a', ...noJobs, waiting: 11, active: 9, paused: false, limits: {} })
  t.match(await sim.rejection(group.setLimits({ concurrency: 0 })), { code: 'BAD_REQUEST' })
})

void t.test('a group that is limited to one job waits for the retries of that job', async t => {
  const q = await SimQueue.start(t)
  await q.sim.end(q.queue.group('a').setLimits({ concurrency: 1 }))
  await q.sim.end(times(2, at => q.queue.add(at, { group: 'a' })))
  q.work(({ attempt }) => attempt === 1 && Promise.reject(new Error('no')), { concurrency: 4, backoff: 200 })
  await q.untilStarted(4)
  t.same(q.started, [0, 0, 1, 1])
})

void t.test('a rate with a shorter window ends the wait for the longer one', async t => {
  const q = await SimQueue.start(t)
  const { sim, queue } = q
  await sim.end(times(10, at => queue.add(at, { group: { name: 'a', rate: { max: 2, per: '1d' } } })))
  q.work()
  await sim.rest(5_000)
  t.equal(q.runs.length, 2)
  await sim.end(queue.group('a').setLimits({ rate: { max: 2, per: '1s' } }))
  await sim.rest(1_500)
  t.equal(q.runs.length, 4)
})
