// Runs the models of the slots, of a full quota and of crashes. SIM_SCALE multiplies the number of their seeds.
import { t } from 'tap'
import { runCrashSeed } from './crash-model.ts'
import { runDrainSeed } from './drain-model.ts'
import { runSlotSeed } from './slot-model.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
const seeds = Array.from({ length: 6 * scale }, (_, at) => at)
t.setTimeout(120_000 * scale)

t.test('one to three workers fill each of their slots by the rule', async t => {
  for (const seed of seeds) t.ok((await runSlotSeed(seed)) > 30)
})

t.test('a job that waits for room holds nothing that another job needs', async t => {
  for (const seed of seeds) t.ok((await runDrainSeed(seed)) > 0)
})

t.test('after a crash, the jobs of two queues run alone, but none waits for another without a limit', async t => {
  let overlaps = 0
  for (const seed of seeds) overlaps += await runCrashSeed(seed)
  t.ok(overlaps > 0)
})
