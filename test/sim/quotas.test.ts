// Quotas in a cluster with faults: the reference model says which writes fit.
import { t } from 'tap'
import { faultNames } from '../../lib/sim/faults/schedule.ts'
import { runSeed } from '../../lib/sim/run.ts'
import { KvWorkload } from '../../lib/sim/workload/kv.ts'
import type { CallListener, WorkloadParts } from '../../lib/sim/workload/workload.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
t.setTimeout(600_000 + scale * 120_000)

t.test('under all faults, exactly the writes that exceed a quota are refused', async t => {
  const answers = new Map<string, number>()
  const listener: CallListener = process => (_, answer) => {
    if (process >= 600 && process < 610) answers.set(answer, (answers.get(answer) ?? 0) + 1)
  }
  const workload = (parts: WorkloadParts): KvWorkload => new KvWorkload({ ...parts, listener }, { quotaWriters: 2 })
  for (let seed = 1; seed <= 3 * scale; seed++) {
    const shape = { seed, nodes: 3, clients: 1, faults: faultNames, durationMs: 10_000 } as const
    const { violation } = await runSeed({ ...shape, workload })
    if (violation !== null) t.fail(`seed ${seed}: ${violation.invariant}: ${violation.message}`)
  }
  t.ok((answers.get('QUOTA_EXCEEDED') ?? 0) > 50 * scale, `${answers.get('QUOTA_EXCEEDED')} writes are refused`)
})
