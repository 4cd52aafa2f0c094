// Compares the real queue with its model, under faults, with seeds of the commit. SIM_SCALE multiplies their number.
import { t } from 'tap'
import { freshSeeds } from '../../helpers/seeds.ts'
import { runQueueSeed } from './workload.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
t.setTimeout(600_000 + scale * 120_000)

t.test('each step and each answer of the queue is one of the model', async t => {
  const steps = new Map<string, number>()
  for (const seed of freshSeeds(2 * scale)) t.equal(await runQueueSeed(seed, steps), null)
  t.comment(JSON.stringify(Object.fromEntries(steps)))
})

t.test('a new worker plans no retry by its own clock, while its node does not know the time yet', async t => {
  t.equal(await runQueueSeed(10, new Map()), null)
})

t.test('no job runs early around a moment with a single voter', async t => {
  t.equal(await runQueueSeed(1_932_145, new Map()), null)
})
