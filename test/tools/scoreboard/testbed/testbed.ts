// The set-up that the scenarios share: production nodes and clients in the simulator, placed in regions.
import type { Random } from '../../../../lib/base/random.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import { MachineClient } from '../../../../lib/client/machine-client.ts'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { type DefinedClient, type MachineDefinition, machineClient } from '../../../../lib/machine/machine.ts'
import { DefinedMachine } from '../../../../lib/machine/run/defined-machine.ts'
import { MachineHost } from '../../../../lib/machine/run/host.ts'
import type { MachineRelease } from '../../../../lib/machine/run/release.ts'
import { nodeLimits } from '../../../../lib/node/limits.ts'
import type { ClusterChecker } from '../../../../lib/sim/checks/cluster-checker.ts'
import { firstDate, SimCluster } from '../../../../lib/sim/cluster.ts'
import { keyValueMachines, type MakeMachine } from '../../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import type { ProcessRun } from '../../../../lib/sim/world/scheduler.ts'
import type { MemoryMachine } from '../../../../lib/state/application/memory-machine.ts'
import { memoryMachines } from '../../../helpers/sim/memory-machines.ts'
import type { Figures, Scenario } from '../scenario.ts'
import { VirtualCpu } from './cpu.ts'
import { type NetworkConditions, Regions } from './regions.ts'

/** A scenario can change these while it runs. By default, a round trip and a sync take 1 ms, and all else is free. */
export interface Conditions extends Partial<NetworkConditions> {
  readonly syncMs?: number
}

export interface Layout extends Conditions {
  /** A capital letter for the region of each node; `ABC` by default. The first node leads at the start. */
  readonly nodes?: string
  readonly leaseReads?: boolean
}

const memtableBytesMax = 16_777_216
/** A new client needs this long to open all of its connections. */
const settlingMs = 1_500
const scenarioMsMax = 900_000

const addressOf = (number: number): string => `127.0.0.1:${7000 + number}`
const admission = { isProvenJoin: () => true }

const skip = (): void => {}
/** The checks of the invariants would take most of the CPU time, and the simulator's own tests run them. */
const withoutChecks: Partial<ClusterChecker> = {
  runStarted: skip,
  runEnded: skip,
  afterEvent: skip,
  warn: skip,
  executionObserver: () => ({ opened: skip, executed: skip, flushed: skip })
}

/** Makes a scenario that calls `measure` with a running key-value cluster. */
export function onStore(layout: Layout, measure: (testbed: Testbed) => Promise<Figures>): Scenario {
  return onTestbed(layout, async testbed => measure(await testbed.start()))
}

/** Makes a scenario that starts the testbed itself, so that it can define a machine first. */
export function onTestbed(layout: Layout, measure: (testbed: Testbed) => Promise<Figures>): Scenario {
  return async seed => {
    const testbed = new Testbed(layout, seed)
    let hasEnded = false
    const figures = measure(testbed)
    void Promise.allSettled([figures]).then(() => (hasEnded = true))
    await testbed.cluster.runAsync(scenarioMsMax, () => hasEnded).finally(() => testbed.cpu.restore())
    if (!hasEnded) throw new Error(`the scenario has not ended within ${scenarioMsMax} ms of virtual time`)
    return figures
  }
}

export class Testbed {
  readonly cluster: SimCluster
  readonly cpu: VirtualCpu
  readonly regions: Regions
  /** The choices of the scenario, which do not depend on what the production code draws. */
  readonly random: Random
  /** The machine that each node runs from its next start on; null for the key-value store. */
  release: MachineRelease | (() => MemoryMachine) | null = null
  readonly #layout: Layout
  readonly #processes = new Map<object, ProcessRun>()

  constructor(layout: Layout, seed: number) {
    const { nodes = 'ABC', leaseReads = false } = layout
    this.#layout = { syncMs: 1, ...layout, nodes }
    this.cluster = new SimCluster({ seed, nodes: 0, leaseReads, machine: this.#makeMachine })
    const founders = new Map(Array.from(nodes, (_, at) => [`n${at + 1}`, addressOf(at + 1)]))
    for (const [id, address] of founders) this.cluster.add(id, address, { cluster: founders, admission }).start()
    Object.assign(this.cluster.checks, withoutChecks)
    this.cpu = new VirtualCpu(this.cluster.world)
    this.regions = new Regions(this.cluster, this.cpu)
    this.random = this.cluster.world.random('scenario')
  }

  get now(): number {
    return this.cluster.world.now
  }

  get leader(): SimNode {
    const { leader } = this.cluster
    if (leader === null) throw new Error('the cluster has no leader')
    return leader
  }

  get term(): number {
    return Math.max(...this.cluster.running.map(({ node }) => node!.raft.status.term))
  }

  /** Waits for the first leader, and then moves the nodes into their regions. */
  async start(release: Testbed['release'] = null): Promise<this> {
    const { cluster } = this
    this.release = release
    for (const node of cluster.nodes) {
      Object.assign(node.limits, nodeLimits)
      node.setWallClock(() => firstDate + this.now)
    }
    await this.until(() => cluster.leader !== null && cluster.running.length === cluster.nodes.length)
    await this.sleep(500 + this.random.below(500))
    for (const [at, node] of [...new Set([this.leader, ...cluster.nodes])].entries())
      this.#place(node, this.#layout.nodes![at]!)
    this.change(this.#layout)
    return this
  }

  change({ syncMs, ...network }: Conditions): void {
    this.regions.conditions = { ...this.regions.conditions, ...network }
    if (syncMs === undefined) return
    for (const { disk } of this.cluster.nodes)
      Object.assign(disk.settings, { syncMsMin: 0.9 * syncMs, syncMsMax: 1.1 * syncMs })
  }

  /** Starts a learner for each letter of `regions`, and waits until all of them have joined. */
  async addLearners(regions: string): Promise<SimNode[]> {
    const { cluster } = this
    const options = { join: cluster.endpoints, learner: true }
    const learners = Array.from(regions, region => {
      const number = cluster.nodes.length + 1
      const node = cluster.add(`n${number}`, addressOf(number), { options })
      this.#place(node, region)
      node.start()
      return node
    })
    await this.until(() => learners.every(({ node }) => node?.raft.status.role === 'learner'))
    return learners
  }

  nodeIn(region: string): SimNode {
    return this.cluster.nodes.find(({ host }) => this.regions.regionOf.get(host) === region)!
  }

  /**
   * Connects a client of the store.
   * @param place - The letter of its region. With a small letter, it reads the node there as an embedded store does.
   * @param endpoints - The addresses that it is given; by default all.
   */
  connect(place = 'A', endpoints?: readonly string[]): Promise<Client> {
    return this.#connect(place, ({ parts }, usual) => new Client<string>(parts, endpoints ?? usual, {}))
  }

  async connectMachine<Machine extends MachineDefinition>(place = 'A'): Promise<DefinedClient<Machine>> {
    return machineClient(await this.connectChannel(place))
  }

  connectChannel(place: string): Promise<MachineClient> {
    return this.#connect(place, ({ parts }, endpoints) => new MachineClient(parts, endpoints, {}))
  }

  /** The first index of a cluster activates a machine version. This keeps that cost out of what a scenario measures. */
  async activateIndexes(): Promise<void> {
    const db = await this.connect()
    await createCollection(db, 'first/', 'json', { unique: { id: ['id'] } }).ready()
    await db.close()
  }

  /** Returns a client that has not connected yet, in a process of its own. `connect` explains the place. */
  createClient<Connection extends Client | MachineClient>(
    place: string,
    create: (caller: SimulatedCaller, endpoints: readonly string[]) => Connection
  ): Connection {
    const { nodes } = this.cluster
    const region = place.toUpperCase()
    const own = place === region ? null : this.nodeIn(region)
    // The number of a caller decides whether it has a replica, and which one.
    const number = 2 * nodes.length * (this.#processes.size + 1) + (own === null ? 0 : 2 * nodes.indexOf(own) + 1)
    const caller = new SimulatedCaller(this.cluster, number)
    this.regions.regionOf.set(caller.host, region)
    const client = create(caller, own === null ? caller.endpoints : [own.parts.address])
    this.#processes.set(client, caller.processRun)
    return client
  }

  processOf(client: Client | MachineClient): ProcessRun {
    return this.#processes.get(client)!
  }

  /** With a process, the sleep is one of its timers: it ends late if that process is busy, and never if it dies. */
  sleep(ms: number, processRun: ProcessRun | null = null): Promise<void> {
    const { world } = this.cluster
    return new Promise(resolve => {
      world.after(ms, processRun, () => {
        world.hasSettled = true
        resolve()
      })
    })
  }

  /** Resolves with the time until the condition holds, accurate to a millisecond or a hundredth. */
  async until(condition: () => boolean): Promise<number> {
    const begunAt = this.now
    while (!condition()) await this.sleep(Math.max(1, (this.now - begunAt) / 100))
    return this.now - begunAt
  }

  async timed(call: () => Promise<unknown>): Promise<number> {
    const begunAt = this.now
    await call()
    return this.now - begunAt
  }

  #place({ host, clientHost }: SimNode, region: string): void {
    this.regions.regionOf.set(host, region).set(clientHost, region)
  }

  async #connect<Connection extends Client | MachineClient>(
    place: string,
    create: (caller: SimulatedCaller, endpoints: readonly string[]) => Connection
  ): Promise<Connection> {
    const client = this.createClient(place, create)
    await client.ready()
    await this.sleep(settlingMs)
    return client
  }

  readonly #makeMachine: MakeMachine = parts => {
    if (this.release === null) return keyValueMachines(parts)
    if (typeof this.release === 'function') return memoryMachines(this.release)(parts)
    const host = new MachineHost(this.release, { env: parts.env, warn: skip })
    const machine = new DefinedMachine(host, parts.store, memtableBytesMax)
    return { machine, revision: () => machine.revision }
  }
}
