// Clients of etcd's API and all others share the registers of a cluster with faults, and one history
// holds for all of them.
import { t } from 'tap'
import { faultNames } from '../../lib/sim/faults/schedule.ts'
import { runSeed } from '../../lib/sim/run.ts'
import { KvWorkload } from '../../lib/sim/workload/kv.ts'
import type { CallListener, WorkloadParts } from '../../lib/sim/workload/workload.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
t.setTimeout(600_000 + scale * 120_000)

t.test("reads and writes through etcd's API are linearizable under all faults", async t => {
  const outcomes = new Map<string, number>()
  const listener: CallListener = process => outcome => {
    if (process >= 500 && process < 510) outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
  }
  const workload = (parts: WorkloadParts): KvWorkload => new KvWorkload({ ...parts, listener }, { etcdCallers: 2 })
  for (let seed = 1; seed <= 6 * scale; seed++) {
    const shape = { seed, nodes: 3, clients: 2, faults: faultNames, durationMs: 10_000 } as const
    const { violation } = await runSeed({ ...shape, workload })
    if (violation !== null) t.fail(`seed ${seed}: ${violation.invariant}: ${violation.message}`)
  }
  t.ok((outcomes.get('ok') ?? 0) > 500 * scale, JSON.stringify([...outcomes]))
})
