// Random runs with all faults, and equal runs for equal seeds. The consensus core of each follows its model.
import { t } from 'tap'
import { faultNames } from '../../lib/sim/faults/schedule.ts'
import type { LimitsMode } from '../../lib/sim/node/small-limits.ts'
import { replayCommand } from '../../lib/sim/replay.ts'
import { type RunReport, runSeed } from '../../lib/sim/run.ts'
import { CoreStepReporter } from '../../lib/sim/trace/core-steps.ts'
import { RunFollower } from '../tools/model/follow-run.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
const firstSeed = Number(process.env['SIM_SEED'] ?? 1)
t.setTimeout(600_000 + scale * 120_000)

async function run(seed: number, nodes: number, durationMs: number, limits?: LimitsMode): Promise<RunReport> {
  const model = new RunFollower()
  const steps = new CoreStepReporter(step => model.follow(step))
  const report = await runSeed({ seed, nodes, clients: 3, limits, faults: faultNames, durationMs, steps })
  if (model.refusal !== null) throw new Error(`seed ${seed} is no behaviour of the model: ${model.refusal}`)
  return report
}

for (const [limits, seeds, durationMs] of [
  ['production', 17, 12_000],
  ['small', 9, 10_000]
] as const) {
  t.test(`${limits} limits: ${seeds * scale} runs with all faults violate no invariant`, async t => {
    const fired = new Set<string>()
    let operations = 0
    for (let seed = firstSeed; seed < firstSeed + seeds * scale; seed++) {
      const nodes = seed % 3 === 0 ? 3 : 5
      const { violation, faults, operations: calls } = await run(seed, nodes, durationMs, limits)
      const replay = replayCommand({ seed, nodes, clients: 3, limits, faults: faultNames, durationMs })
      if (violation !== null) t.fail(`${violation.invariant}: ${violation.message}\n${replay}`)
      for (const name of Object.keys(faults)) fired.add(name)
      operations += calls
    }
    t.ok(operations > 200 * seeds * scale, `${operations} calls of clients`)
    t.ok(fired.size > 15, `classes of faults that struck: ${[...fired].join(' ')}`)
  })
}

t.test('the same seed gives the same run', async t => {
  const [one, two, other] = [await run(3, 3, 3_000), await run(3, 3, 3_000), await run(4, 3, 3_000)]
  t.same(one, two)
  t.not(one.digest, other.digest)
})
