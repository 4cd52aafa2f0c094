// One worker starts exactly the jobs that the rule names, also when thousands are due together. In virtual time.
import fc from 'fast-check'
import t from 'tap'
import { never, SimQueue } from '../helpers/sim/sim-queues.ts'

const job = fc.record({
  priority: fc.constantFrom(0, 0, 1, 5),
  group: fc.constantFrom(undefined, 'a', 'b', { name: 'ordered', concurrency: 1 }),
  delay: fc.constantFrom(0, 0, 300, 600)
})

void t.test('a backlog starts by priority, groups take turns, and each line keeps its due times', async t => {
  const check = async (jobs: (typeof job extends fc.Arbitrary<infer Job> ? Job : never)[]): Promise<boolean> => {
    const q = await SimQueue.start(t)
    await q.sim.end(Promise.all(jobs.map((options, at) => q.queue.add(at, options))))
    await q.sim.rest(1000)
    q.work()
    await q.untilStarted(jobs.length)
    const started = q.started.map(at => ({ at: at as number, ...jobs[at as number]! }))
    return started.every((first, place) =>
      started.slice(place + 1).every((later, gap) => {
        if (first.priority !== later.priority) return first.priority > later.priority
        if (first.group !== later.group) return true
        const between = started.slice(place + 1, place + 1 + gap).map(({ group }) => group)
        const waiting = started
          .slice(place + 1)
          .filter(({ priority, group }) => priority === first.priority && group !== first.group)
        const hasWaited = waiting.every(({ group }) => between.includes(group))
        return hasWaited && (first.delay - later.delay || first.at - later.at) < 0
      })
    )
  }
  await t.resolves(
    fc.assert(fc.asyncProperty(fc.array(job, { minLength: 2, maxLength: 30, size: 'max' }), check), { numRuns: 25 })
  )
})

void t.test('the urgent job of a full group gets the slot of the job that ends', async t => {
  const q = await SimQueue.start(t)
  const group = { name: 'g', concurrency: 1 }
  await q.sim.end(q.queue.add('routine', { group }))
  q.work(({ data }, { sleep }) => (data === 'routine' ? sleep(2000) : never), { concurrency: 2 })
  await q.untilStarted(1)
  await q.sim.end(Promise.all([q.queue.add('urgent', { group, priority: 100 }), q.queue.add('low', { group })]))
  await q.sim.rest(500)
  await q.sim.end(Promise.all([1, 2].map(() => q.queue.add('medium', { priority: 10 }))))
  await q.untilStarted(3)
  t.same(q.started, ['routine', 'medium', 'urgent'])
})

void t.test('while thousands of due jobs are promoted, other jobs wait for one batch at most', async t => {
  const campaigns = [
    () => ({ group: { name: 'flood', rate: { max: 1, per: '1h' } }, priority: 9 }),
    (at: number) => ({ group: `${at}` })
  ]
  for (const optionsOf of campaigns) {
    const q = await SimQueue.start(t)
    await q.sim.end(
      Promise.all(Array.from({ length: 2000 }, (_, at) => q.queue.add('flood', { ...optionsOf(at), delay: 10 })))
    )
    await q.sim.end(
      Promise.all([q.queue.add('delayed', { group: 'calm', priority: 5, delay: 20 }), q.queue.add('immediate')])
    )
    await q.sim.rest(100)
    let unpromoted: Promise<number> | undefined
    const count = () => q.db.namespace('\0jobqueue\0jobs\0').count({ prefix: 'due+' })
    q.work(() => void (q.started.includes('immediate') && q.started.includes('delayed') && (unpromoted ??= count())), {
      concurrency: 4
    })
    t.ok(await q.sim.cluster.runAsync(10_000, () => unpromoted !== undefined))
    t.ok((await q.sim.end(unpromoted!)) > 1500)
  }
})

void t.test('an ordered group keeps the order of jobs with one due time over many batches', async t => {
  const q = await SimQueue.start(t)
  const options = { group: { name: 'g', concurrency: 1 } }
  const at = Math.ceil(q.sim.now) + 2000
  const numbers = Array.from({ length: 300 }, (_, number) => number)
  await q.sim.end(Promise.all(numbers.map(number => q.queue.add(number, { ...options, at }))))
  await q.sim.rest(2500)
  await q.sim.end(q.queue.add(300, options))
  q.work(undefined, { concurrency: 8 })
  await q.untilStarted(301)
  t.same(q.started, [...numbers, 300])
})

void t.test('slow jobs leave half of the slots to quick ones, whichever of them have no group', async t => {
  for (const [slow, quick] of [
    ['slow', 'quick'],
    [undefined, 'quick'],
    ['slow', undefined]
  ]) {
    const q = await SimQueue.start(t)
    const add = (data: string, group?: string) => Array.from({ length: 40 }, () => q.queue.add(data, { group }))
    await q.sim.end(Promise.all([...add('slow', slow), ...add('quick', quick)]))
    q.work(({ data }) => data === 'slow' && never, { concurrency: 8 })
    await q.untilStarted(48, 2000)
    t.equal(q.started.lastIndexOf('quick'), 43)
  }
})
