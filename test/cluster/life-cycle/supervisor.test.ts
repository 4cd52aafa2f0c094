// What the supervisor tells its host, and how it acts on the answers of a cluster. In virtual time.
import t from 'tap'
import { type RunParts, Supervisor, type SupervisorOptions } from '../../../lib/cluster/life-cycle/supervisor.ts'
import { MemoryNet } from '../../../lib/network/memory-net.ts'
import { silentLog } from '../../../lib/node/run/log.ts'
import { SimCluster } from '../../../lib/sim/cluster.ts'
import { SimDisk } from '../../../lib/sim/disk/disk.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import { type SimNodeParts, usualNodeOptions } from '../../../lib/sim/node/sim-node.ts'
import { ProcessRun } from '../../../lib/sim/world/scheduler.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'

const [memberAddress, ownAddress] = ['10.0.0.1:7001', '10.0.0.2:7001']

function emptyWorld() {
  const warnings: string[] = []
  const observer = { warn: (_: unknown, line: string) => void warnings.push(line) }
  return { warnings, cluster: new SimCluster({ seed: 1, nodes: 0, machine: keyValueMachines, observer }) }
}

/** A cluster whose only member is `n1`, and which admits every node that it has a place for. */
async function withMember(parts: Partial<SimNodeParts> = {}) {
  const { cluster, warnings } = emptyWorld()
  const member = cluster.add('n1', memberAddress, {
    cluster: new Map([['n1', memberAddress]]),
    admission: { isProvenJoin: () => true },
    ...parts
  })
  member.start()
  await cluster.runAsync(10_000, () => member.supervisor!.readiness().ready)
  return { cluster, member, warnings }
}

/** Starts a node with an empty disk. `prepare` may change the parts of each run, or refuse it. */
function supervise(
  cluster: SimCluster,
  options: Partial<SupervisorOptions> = {},
  prepare: (parts: RunParts, hasCluster: boolean) => RunParts = parts => parts
) {
  const { world, memoryNetwork } = cluster
  const { id = 'n2' } = options
  const env = world.env(new ProcessRun('own'), world.random('own'))
  const net = new MemoryNet(memoryNetwork, env, 'own')
  const disk = new SimDisk({ random: part => world.random(`own ${part}`), now: () => world.now })
  const seen = { phases: [] as string[], log: [] as object[], warnings: [] as string[], start: 'pending' as unknown }
  const record = (facts: object): void => void seen.log.push(facts)
  const self = { id, advertise: ownAddress, cluster: new Map([[id, ownAddress]]), peerSecret: null }
  const supervisor = new Supervisor({
    env,
    options: { ...usualNodeOptions, ...self, ...options },
    log: { ...silentLog, info: record, error: record },
    warn: line => seen.warnings.push(line),
    clientNet: () => net,
    ownAddress: () => ownAddress,
    prepareRun: async hasCluster => {
      const dataDirectory = disk.mount(env)
      const createMachine = (name: string): KvMachine => new KvMachine(dataDirectory.state(name), env)
      return prepare({ env, net, dataDirectory, createMachine, changed: () => {} }, hasCluster)
    },
    checkFounder: () => {},
    markRemoved: () => {},
    waitForSpace: () => Promise.resolve(),
    changed: ({ name }) => seen.phases.push(name),
    ended: record
  })
  env.defer(
    () =>
      void supervisor.start().then(
        () => (seen.start = supervisor.phase.name),
        (error: Error) => (seen.start = error)
      )
  )
  return { supervisor, seen }
}

t.test('start resolves when the node serves or waits for others, and rejects if it ends before', async t => {
  const startOf = async (...settings: [Partial<SupervisorOptions>, (() => never)?]): Promise<unknown> => {
    const { cluster } = emptyWorld()
    const { seen } = supervise(cluster, ...settings)
    await cluster.runAsync(10_000, () => seen.start !== 'pending')
    return seen.start
  }
  const refusal = new Error('the directory cannot be used')
  const refuse = (): never => {
    throw refusal
  }
  t.equal(await startOf({}), 'serving')
  t.equal(await startOf({ join: [memberAddress] }), 'joining')
  t.equal(await startOf({}, refuse), refusal)
})

t.test('a run that fails before its opening has returned is closed, and the next one serves', async t => {
  const { cluster } = emptyWorld()
  const fault = new Error('the first turn fails')
  const step = (): never => {
    throw fault
  }
  const { supervisor, seen } = supervise(cluster, {}, (parts, hasCluster) =>
    hasCluster
      ? parts
      : { ...parts, env: { ...parts.env, soon: queueMicrotask }, coreCreated: core => Object.assign(core, { step }) }
  )
  await cluster.runAsync(10_000, () => supervisor.readiness().ready)
  t.same(seen.phases.slice(-4), ['serving', 'restarting', 'opening', 'serving'])
  t.match(seen.log, [
    { event: 'open', boot: 1 },
    { event: 'fault', err: fault },
    { event: 'open', boot: 2 }
  ])
})

t.test('at a full cluster a node stands by and logs why, but only if it may', async t => {
  const { cluster } = await withMember({ limits: { membersMax: 1 } })
  const { supervisor, seen } = supervise(cluster, { join: [memberAddress], mayStandBy: true })
  await cluster.runAsync(3_000)
  t.same([supervisor.phase.name, supervisor.servesAsClient], ['standby', true])
  t.match(supervisor.reasons, [/maximum number of members/])
  t.same(seen.log, [{ event: 'waiting', reasons: supervisor.reasons }])

  const other = await withMember({ limits: { membersMax: 1 } })
  const insisting = supervise(other.cluster, { join: [memberAddress] }).supervisor
  await other.cluster.runAsync(3_000, () => insisting.runtime !== null)
  t.same([insisting.phase.name, insisting.servesAsClient], ['serving', false], 'the limit does not apply to it')
})

t.test('a node whose id a member has elsewhere takes another one, but only if it has chosen the id itself', async t => {
  const dns = { host: 'db.test', port: 7001, statedPort: 7001, members: 1 }
  for (const dnsCluster of [{ ...dns, hasGivenId: false }, { ...dns, hasGivenId: true }, null]) {
    const { cluster } = await withMember()
    const { supervisor } = supervise(cluster, { id: 'n1', join: [memberAddress], dnsCluster })
    await cluster.runAsync(3_000, () => supervisor.id !== 'n1')
    if (dnsCluster?.hasGivenId === false) t.match(supervisor.id, /^n1-\w{4}$/)
    else t.match([supervisor.id, supervisor.phase], [/^n1$/, { name: 'joining', obstacle: /n1/ }])
  }
})

t.test('a member checks the cluster that --join names, and says once that the option has no effect', async t => {
  const { cluster, member, warnings } = await withMember()
  member.crash('killed')
  member.parts = { ...member.parts, options: { join: [memberAddress] } }
  member.start()
  await cluster.runAsync(5_000)
  t.same(warnings, ['this node is already a member: --join has no effect'])
})
