// Measures a cluster under overload, against the goals in docs/core/errors.md.
//
//   npx tsx bench/overload.ts [scenario ...] [--span MS]
//
// Starts three nodes on loopback. Each scenario measures the peak throughput, the latency at 70 % of it, and then the
// overload. The last line is a JSON object with a result for each scenario.
import { parseArgs } from 'node:util'
import { type CpuShare, holdCpu } from './cpu-share.ts'
import { OverloadProcess } from './overload-process.ts'
import {
  type Outcome,
  type OverloadScenario,
  type OverloadTarget,
  overloadThroughClient,
  overloadThroughSocket,
  warmUp
} from './overload-scenarios.ts'
import { TestCluster } from './test-cluster.ts'

interface Scenario {
  /** CPU limit of each node as a share of one CPU; null for no limit. */
  readonly cpu: number | null
  readonly by: 'calls' | 'raw'
  /** Offered load as a multiple of the peak. */
  readonly times: number
  readonly setup: Partial<OverloadScenario>
}

const scenarios: Readonly<Record<string, Scenario>> = {
  calls: { cpu: null, by: 'calls', times: 10, setup: { valueBytes: [4_096] } },
  raw: { cpu: null, by: 'raw', times: 3, setup: { valueBytes: [1_024] } },
  held: { cpu: 0.2, by: 'calls', times: 10, setup: {} },
  heldRaw: { cpu: 0.2, by: 'raw', times: 3, setup: {} },
  large: { cpu: 0.2, by: 'calls', times: 10, setup: { valueBytes: [65_536], callers: 128 } },
  many: {
    cpu: 0.2,
    by: 'calls',
    times: 10,
    setup: { connections: 400, valueBytes: [64, 64, 64, 1_024, 16_384], getsOfHundred: 20 }
  }
}

const { values, positionals } = parseArgs({ allowPositionals: true, options: { span: { type: 'string' } } })
const plain: OverloadScenario = {
  connections: 1,
  valueBytes: [256],
  getsOfHundred: 0,
  callers: 1_000,
  spanMs: Number(values.span ?? 8_000),
  seed: 1
}
const outcomes: Record<string, Outcome & { readonly heldBy: string }> = {}
for (const name of positionals.length > 0 ? positionals : Object.keys(scenarios)) {
  outcomes[name] = await run(scenarios[name]!)
  console.error(name, JSON.stringify(outcomes[name]))
}
console.log(JSON.stringify(outcomes))

async function run({ cpu, by, times, setup }: Scenario) {
  const own = await TestCluster.begin()
  let held: CpuShare | null = null
  const ours = new OverloadProcess()
  const raw = new OverloadProcess()
  const cluster: OverloadTarget = {
    endpoints: own.endpoints,
    pids: own.pids,
    elections: () => own.elections,
    leader: () => leaderOf(own)
  }
  try {
    const whole = { ...plain, ...setup }
    await warmUp(cluster, ours, whole)
    if (cpu !== null) held = holdCpu(own.pids, cpu)
    const outcome =
      by === 'raw'
        ? await overloadThroughSocket(cluster, { ours, raw }, whole, times)
        : await overloadThroughClient(cluster, ours, whole, times)
    return { ...outcome, heldBy: held?.by ?? 'nothing' }
  } finally {
    await Promise.all([ours.end(), raw.end()])
    await own.stop()
    held?.end()
  }
}

async function leaderOf(own: TestCluster): Promise<string> {
  const { leader } = await own.status([...own.nodes.keys()][0]!)
  return own.nodes.get(leader!)!
}
