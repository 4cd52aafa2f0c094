// Job queues in a cluster with faults, while their workers die, stall and stop. SIM_SCALE multiplies the seeds.
import { t } from 'tap'
import { faultNames } from '../../lib/sim/faults/schedule.ts'
import { runSeed } from '../../lib/sim/run.ts'
import { QueueWorkload } from '../../lib/sim/workload/job-queues.ts'
import type { WorkloadParts } from '../../lib/sim/workload/workload.ts'

const scale = Number(process.env['SIM_SCALE'] ?? 1)
t.setTimeout(600_000 + scale * 120_000)

t.test('no job is lost, and none is completed twice', async t => {
  const workloads: QueueWorkload[] = []
  const workload = (parts: WorkloadParts): QueueWorkload => workloads[workloads.push(new QueueWorkload(parts)) - 1]!
  for (let seed = 1; seed <= 2 * scale; seed++) {
    const faults = seed % 5 === 2 ? [] : faultNames
    const { violation } = await runSeed({ seed, nodes: 3, clients: 2, faults, durationMs: 15_000, workload })
    if (violation !== null) t.fail(`seed ${seed}: ${violation.invariant}: ${violation.message}`)
  }
  for (const name of ['completed', 'fenced', 'killed', 'stalled', 'stopped', 'revived'] as const) {
    const count = workloads.reduce((sum, { events }) => sum + events[name], 0)
    t.ok(count > 0, `${name}: ${count}`)
  }
})
