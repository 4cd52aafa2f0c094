// One query that blocks its node for seconds stops each node at most once, whatever kind of machine answers it.
import { t } from 'tap'
import type { StrettoError } from '../../lib/base/errors/errors.ts'
import { jsonClient } from '../../lib/client/machine/json-client.ts'
import { MachineClient } from '../../lib/client/machine-client.ts'
import { type JsonMachine, jsonMachine } from '../../lib/deterministic/json-machine.ts'
import { machineClient } from '../../lib/machine/client.ts'
import { defineMachine } from '../../lib/machine/machine.ts'
import { DefinedMachine } from '../../lib/machine/run/defined-machine.ts'
import { MachineHost } from '../../lib/machine/run/host.ts'
import { MachineRelease } from '../../lib/machine/run/release.ts'
import { MemoryNet } from '../../lib/network/memory-net.ts'
import type { MakeMachine } from '../../lib/sim/node/machines.ts'
import { ProcessRun } from '../../lib/sim/world/scheduler.ts'
import { fromMemoryMachine } from '../../lib/state/application/memory-machine-adapter.ts'
import { fromTableMachine } from '../../lib/state/application/table-machine-adapter.ts'
import { Scenario } from '../helpers/sim/scenario.ts'
import { macrotask } from '../helpers/time/arbitrary-event-order.ts'
import { VirtualCpu } from '../tools/scoreboard/testbed/cpu.ts'

interface Kind {
  create(parts: Parameters<MakeMachine>[0], report: () => void): ReturnType<MakeMachine>['machine']
  ask(client: MachineClient): Promise<unknown>
}

const nothing = new Uint8Array(0)
const kinds = {
  json: {
    create: ({ stateFile, env }, query) =>
      fromMemoryMachine(jsonMachine({ apply() {}, query, save: () => 0, load() {} }), stateFile, env),
    ask: client => jsonClient<JsonMachine>(client).query('report')
  },
  table: {
    create({ store, env }, report) {
      const query = (): Uint8Array => {
        report()
        return nothing
      }
      return fromTableMachine({ usesTable: true, apply() {}, query }, store, env)
    },
    ask: client => client.query('report')
  },
  defined: {
    create({ store, env }, report) {
      const release = new MachineRelease(defineMachine({ state: {}, commands: {}, queries: { report } }), undefined)
      return new DefinedMachine(new MachineHost(release, { env, warn() {} }), store, 1_048_576)
    },
    ask: client => machineClient(client).query['report']!()
  }
} satisfies Record<string, Kind>

async function clusterOf(kind: Kind, nodes: number, queryMs: number) {
  const runs: string[] = []
  const machine: MakeMachine = parts => {
    const report = (): void => {
      runs.push(parts.node)
      cpu.spend(queryMs)
    }
    return { machine: kind.create(parts, report), revision: () => 0 }
  }
  const scene = new Scenario({ seed: 1, nodes, machine })
  const { world, memoryNetwork, endpoints } = scene.cluster
  const cpu = new VirtualCpu(world)
  await scene.elect()
  const env = world.env(new ProcessRun('caller'), world.random('caller'))
  const urls = endpoints.map(address => `ws://${address}`)
  /** Asks with a new client, which closes as soon as it has its answer. Returns the error, if any. */
  const ask = async (): Promise<StrettoError | null> => {
    const client = new MachineClient({ env, net: new MemoryNet(memoryNetwork, env, 'caller') }, urls, {
      timeout: '60s'
    })
    let outcome: StrettoError | null | undefined
    void kind
      .ask(client)
      .then(
        () => (outcome = null),
        (error: StrettoError) => (outcome = error)
      )
      .then(() => client.close())
    await macrotask()
    await scene.until('IL5', 'the query ends', () => outcome !== undefined, 70_000)
    return outcome as StrettoError | null
  }
  return { scene, runs, ask }
}

for (const [name, kind] of Object.entries(kinds))
  t.test(`a slow query of a ${name} machine runs at most once on each node, and names its cause`, async t => {
    for (const [nodes, ms] of [
      [1, 2_500],
      [1, 3_700],
      [3, 1_500],
      [3, 2_000],
      [3, 2_900],
      [3, 5_000],
      [5, 5_000]
    ] as const) {
      const { runs, ask } = await clusterOf(kind, nodes, ms)
      const error = await ask()
      t.strictSame(runs, [...new Set(runs)], `${ms} ms on ${nodes} nodes`)
      if (error === null && ms < 3_500) continue
      t.match(error, { reason: 'rule-suspended', fate: 'not-applied' })
      t.equal(error!.message.includes('stretto query --snapshot'), name === 'json')
    }
  })

t.test('a slow live query runs at most once on each node, and then ends with its cause', async t => {
  const ask: Kind['ask'] = async client => {
    for await (const _ of machineClient(client).watch['report']!());
  }
  for (const nodes of [1, 3]) {
    const cluster = await clusterOf({ ...kinds.defined, ask }, nodes, 4_000)
    t.match(await cluster.ask(), { reason: 'rule-suspended' })
    t.strictSame(cluster.runs, [...new Set(cluster.runs)], `${nodes} nodes`)
  }
})

t.test('slow queries that share a frame stop their node only once', async t => {
  const ask: Kind['ask'] = client => Promise.all([kinds.json.ask(client), kinds.json.ask(client)])
  const cluster = await clusterOf({ ...kinds.json, ask }, 1, 5_000)
  t.match(await cluster.ask(), { reason: 'rule-suspended' })
  t.equal(cluster.runs.length, 1)
})

t.test('the refusal lasts ten times as long as the run', async t => {
  const { scene, runs, ask } = await clusterOf(kinds.json, 1, 5_000)
  await ask()
  await scene.pass(47_000)
  t.match(await ask(), { code: 'BAD_REQUEST', message: /^a query has blocked the node for 5 ?s/ })
  t.equal(runs.length, 1)
  await scene.pass(3_000)
  await ask()
  t.equal(runs.length, 2)
})

t.test('a slow query whose answer arrives is not refused, although its client closes immediately', async t => {
  const { ask } = await clusterOf(kinds.json, 1, 1_800)
  t.strictSame([await ask(), await ask(), await ask()], [null, null, null])
})
