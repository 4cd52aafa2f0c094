// A queue drains although its quota is full, and its most urgent jobs can end only after the others have made room.
import { hasCode } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import { type ActiveJob, createQueue, type WorkerOptions } from '../../../lib/queue/queue.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { never, SimQueue } from '../../helpers/sim/sim-queues.ts'

const needs = ['result', 'complete', 'onDead', 'dead run'] as const
const groups = [undefined, { name: 'narrow', concurrency: 2 }, { name: 'slow', rate: { max: 5, per: '1s' } }]
const errors = ['x', '失', '😀', '\u0001', '"'].map(character => new Error(character.repeat(200)))
const large = 'x'.repeat(3000)

/** Returns how often the quota has refused an outcome. @throws if a job is stuck, or has run too often */
export async function runDrainSeed(seed: number): Promise<number> {
  const random = new Random(seed, 'drain')
  const pick = <Item>(items: readonly Item[]): Item => items[random.below(items.length)]!
  const q = await SimQueue.withSeed(seed)
  const { sim, db, queue } = q
  const group = groups[seed % groups.length]
  const needy = Array.from({ length: 2 + random.below(4) }, () => pick(needs))
  const urgent = { group, priority: 1 }
  const add = (need: string, at: number) =>
    need === 'dead run'
      ? queue.schedule(`${at}`, need, { ...urgent, every: '1h' })
      : queue.add(need, { ...urgent, keepResult: '1h' })
  await sim.end(Promise.all(needy.map(add)))
  if (seed % 2 === 0) {
    const lost = q.work(() => never, { concurrency: 2, ttl: '1s' })
    await q.untilStarted(2)
    void lost.crash()
  }
  await sim.end(db.put('ballast', large.repeat(20)))
  await sim.end(queue.add('cleanup', { group, delay: '3s' }))
  await sim.end(db.quotas.set('', { maxBytes: 15 * large.length }))
  await sim.rest(300)

  let [refusals, cleanups] = [0, 0]
  const started: string[] = []
  for (let workers = 1 + random.below(2); workers > 0; workers--) {
    const own = sim.client().db
    const handle = async (job: ActiveJob<unknown>): Promise<unknown> => {
      if (job.data === 'cleanup') return ++cleanups === 1 ? Promise.reject(pick(errors)) : await own.delete('ballast')
      started.push(job.id)
      if (job.data === 'complete') return await job.complete(tx => tx.in(own).put(job.id, large))
      return job.data === 'result' ? large : Promise.reject(new RangeError('final'))
    }
    const options: WorkerOptions = {
      concurrency: 1 + random.below(3),
      losses: pick([1, 3]),
      backoff: (_, error) => (error instanceof RangeError ? null : 10),
      onError: error => (refusals += Number(hasCode(error, 'QUOTA_EXCEEDED'))),
      onDead: (tx, { id, data }) => data !== 'dead run' && tx.in(own).put(id, large)
    }
    createQueue(own, 'jobs').work(handle, options)
  }
  await sim.cluster.runAsync(15_000, () => cleanups === 2)
  await sim.rest(4000)
  const { waiting, active, delayed } = await sim.end(queue.counts())
  const isDrained =
    cleanups === 2 && waiting + active === 0 && delayed === needy.filter(need => need === 'dead run').length
  check(isDrained, 'IF3', () => `seed ${seed}: ${JSON.stringify({ needy, group, cleanups, waiting, active, delayed })}`)
  check(new Set(started).size === started.length, 'IF3', () => `seed ${seed}: a wait for room has repeated a handler`)
  return refusals
}
