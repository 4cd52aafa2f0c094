// The node runtime of a server in virtual time: bootstrap, elections, writes, power failures and full disks.
import { t } from 'tap'
import type { StrettoError } from '../../lib/base/errors/errors.ts'
import { Client } from '../../lib/client/kv-client.ts'
import { leaderId } from '../../lib/cluster/build-status.ts'
import { Supervisor } from '../../lib/cluster/life-cycle/supervisor.ts'
import { MemoryNet, MemoryNetwork } from '../../lib/network/memory-net.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import type { NodeRuntime } from '../../lib/node/run/node-runtime.ts'
import { ClientService } from '../../lib/server/clients/client-service.ts'
import { SimDisk } from '../../lib/sim/disk/disk.ts'
import { usualNodeOptions } from '../../lib/sim/node/sim-node.ts'
import { ProcessRun, Scheduler } from '../../lib/sim/world/scheduler.ts'
import { KvMachine } from '../../lib/state/kv/kv-machine.ts'

const secret = new Uint8Array(32).fill(7)

/** A node with its disk, and the process that runs it. */
class DeepNode {
  readonly id: string
  readonly disk: SimDisk
  readonly said: string[] = []
  readonly ended: Error[] = []
  /** Its power fails for half a second at this write, counted from now; 0 for never. */
  powerFailsIn = 0
  powerFailures = 0
  opened: NodeRuntime | null = null
  readonly #harness: DeepHarness
  #run: ProcessRun | null = null
  #runs = 0

  constructor(harness: DeepHarness, id: string) {
    this.id = id
    this.#harness = harness
    const { world } = harness
    this.disk = new SimDisk({
      random: part => world.random(`${id} ${part}`),
      now: () => world.now,
      issued: () => this.#issued()
    })
  }

  get running(): boolean {
    return this.#run !== null
  }

  #issued(): void {
    if (this.powerFailsIn === 0 || --this.powerFailsIn > 0) return
    this.disk.settings.powerCut = true
    this.powerFailures++
    this.crash()
    this.#harness.world.after(500, null, () => this.start())
  }

  start(): void {
    const { world, fabric, addresses } = this.#harness
    const run = new ProcessRun(this.id)
    this.#run = run
    const env = world.env(run, world.random(`${this.id} run ${this.#runs++}`))
    const net = new MemoryNet(fabric, env, this.id)
    const disk = this.disk.mount(env)
    const advertise = addresses.get(this.id)!
    const supervisor = new Supervisor({
      env,
      options: { ...usualNodeOptions, id: this.id, cluster: addresses, advertise, peerSecret: secret },
      log: { ...silentLog, error: facts => this.#failed(run, (facts as { err: Error }).err) },
      warn: line => this.said.push(line),
      clientNet: () => net,
      ownAddress: () => advertise,
      // The process ends with its first run.
      prepareRun: hasCluster =>
        hasCluster
          ? new Promise(() => {})
          : Promise.resolve({
              env,
              net,
              dataDirectory: disk,
              createMachine: name => new KvMachine(disk.state(name), env),
              changed: () => {}
            }),
      checkFounder: () => {},
      markRemoved: () => {},
      waitForSpace: () => new Promise(() => {}),
      changed: phase => {
        if (phase.name !== 'serving' || run.over) return
        this.opened = phase.run
        this.#serve(net, phase.run)
      },
      ended: error => this.#failed(run, error)
    })
    env.defer(() => void supervisor.start().catch((error: Error) => this.#failed(run, error)))
  }

  #serve(net: MemoryNet, opened: NodeRuntime): void {
    const port = new ClientService({
      env: net.env,
      runtime: () => (this.opened === opened ? opened : null),
      welcome: () => ({
        protocol: 1,
        clusterId: opened.metadataStore.metadata.clusterId!,
        nodeId: this.id,
        clusterTime: opened.node.clusterTime,
        leader: leaderId(opened),
        members: [...this.#harness.addresses].map(([id, address]) => ({ id, address })),
        requestBytesMax: 1_000_000
      }),
      reportCorruption: () => {},
      revision: () => 0
    })
    const address = `${this.#harness.addresses.get(this.id)!}/v1`
    net.listen(
      address,
      link => port.accept(link),
      () => {}
    )
  }

  /** Closes the runtime and ends the process, like a server. */
  #failed(run: ProcessRun, error: Error): void {
    if (run.over) return
    this.ended.push(error)
    const { opened } = this
    this.opened = null
    void (opened?.close() ?? Promise.resolve()).then(() => {
      if (!run.over) this.crash()
    })
  }

  crash(): void {
    if (this.#run === null) return
    this.#run.over = true
    this.#run = null
    this.opened = null
    this.disk.crash(below => this.#harness.chance.below(below))
    this.#harness.fabric.kill(this.id)
  }
}

class DeepHarness {
  readonly world: Scheduler
  readonly fabric = new MemoryNetwork()
  readonly addresses: ReadonlyMap<string, string>
  readonly nodes: readonly DeepNode[]
  readonly client: Client
  readonly chance

  constructor(seed: number, size: number) {
    this.world = new Scheduler(seed)
    this.chance = this.world.random('bed')
    const network = this.world.random('network')
    this.fabric.delayMs = () => 0.2 + network.below(1000) / 1000
    const ids = Array.from({ length: size }, (_, at) => `n${at + 1}`)
    this.addresses = new Map(ids.map((id, at) => [id, `10.0.0.${at + 1}:4400`]))
    this.nodes = ids.map(id => new DeepNode(this, id))
    const env = this.world.env(new ProcessRun('client'), this.world.random('client'))
    const endpoints = [...this.addresses.values()].map(address => `ws://${address}`)
    this.client = new Client<string>({ env, net: new MemoryNet(this.fabric, env, 'client') }, endpoints, {
      timeout: '20s'
    })
  }

  /** Advances time until the condition holds. False after `ms`. */
  async until(condition: () => boolean, ms = 30_000): Promise<boolean> {
    if (!condition()) await this.world.runAsync(this.world.now + ms, condition)
    return condition()
  }

  async settled<T>(answer: Promise<T>): Promise<T | StrettoError> {
    const ends: (T | StrettoError)[] = []
    answer.then(
      result => ends.push(result),
      (error: StrettoError) => ends.push(error)
    )
    if (!(await this.until(() => ends.length > 0))) throw new Error('never settled')
    return ends[0]!
  }

  get leader(): DeepNode | undefined {
    return this.nodes.find(node => node.opened?.node.raft.status.role === 'leader')
  }
}

for (const size of [1, 3]) {
  t.test(`${size} nodes: written values survive a power failure of all nodes`, async t => {
    const harness = new DeepHarness(size, size)
    for (const node of harness.nodes) node.start()
    t.ok(await harness.until(() => harness.leader !== undefined), 'a cluster with a leader')
    t.match(await harness.settled(harness.client.put('key', 'value')), { revision: 2 })
    const memories = harness.nodes.map(node => node.opened!.metadataStore.metadata)
    t.equal(new Set(memories.map(({ clusterId }) => clusterId)).size, 1)
    t.equal(new Set(memories.map(({ incarnation }) => incarnation)).size, size)
    for (const node of harness.nodes) {
      node.disk.settings.powerCut = true
      node.crash()
    }
    await harness.until(() => false, 1_000)
    for (const node of harness.nodes) node.start()
    t.match(await harness.settled(harness.client.get('key')), { value: 'value' })
    t.ok(await harness.until(() => harness.nodes.every(node => node.opened?.hasCaughtUp === true)))
    for (const [at, node] of harness.nodes.entries()) {
      const { clusterId, incarnation } = memories[at]!
      t.match(
        node.opened!.metadataStore.metadata,
        { bootNumber: 2, clusterId, incarnation },
        `${node.id} has its identity`
      )
      t.same(node.said, [])
      t.same(node.ended, [])
    }
  })
}

t.test('a node whose power fails at any write restarts with all acknowledged values', async t => {
  for (let powerFailsIn = 1; powerFailsIn <= 30; powerFailsIn++) {
    const harness = new DeepHarness(powerFailsIn, 1)
    const node = harness.nodes[0]!
    node.powerFailsIn = powerFailsIn
    node.disk.settings.tornChance = 0.3
    node.start()
    let written = 0
    while (node.powerFailures === 0 || written < 3) {
      const { revision } = (await harness.settled(harness.client.put(`key ${written}`, 'value'))) as {
        readonly revision: number
      }
      if (revision !== ++written + 1) t.fail(`died at write ${powerFailsIn}: revision ${revision}`)
    }
    for (let number = 0; number < written; number++) {
      const entry = await harness.settled(harness.client.get(`key ${number}`))
      t.match(entry, { value: 'value' }, `died at write ${powerFailsIn}`)
    }
    t.same([node.said, node.ended], [[], []])
  }
})

t.test('a full disk ends a run of a node, and the next one continues when there is space', async t => {
  const harness = new DeepHarness(5, 3)
  for (const node of harness.nodes) node.start()
  t.ok(await harness.until(() => harness.leader !== undefined))
  t.match(await harness.settled(harness.client.put('key', '1')), { revision: 2 })
  const leader = harness.leader!
  leader.disk.settings.full = true
  t.match(await harness.settled(harness.client.put('key', '2')), { revision: 3 }, 'the others continue')
  t.match(leader.ended, [{ code: 'NO_SPACE' }])
  t.ok(await harness.until(() => !leader.running))
  leader.disk.settings.full = false
  leader.start()
  t.ok(await harness.until(() => leader.opened?.hasCaughtUp === true))
  const last = harness.nodes.map(node => node.opened!.log.tail)
  t.ok(await harness.until(() => harness.nodes.every(node => node.opened!.log.tail.index === last[0]!.index)))
  t.match(await harness.settled(harness.client.get('key')), { value: '2' })
})

t.test('the same seed gives the same run', async t => {
  const story = async (): Promise<unknown> => {
    const harness = new DeepHarness(11, 3)
    for (const node of harness.nodes) node.start()
    await harness.until(() => harness.leader !== undefined)
    for (let number = 0; number < 10; number++) {
      const victim = harness.nodes[harness.chance.below(3)]!
      victim.powerFailsIn = 1 + harness.chance.below(10)
      await harness.settled(harness.client.put('key', String(number)))
    }
    await harness.until(() => harness.nodes.every(node => node.opened?.hasCaughtUp === true))
    return [
      harness.world.digest,
      harness.world.events,
      harness.world.now,
      harness.nodes.map(node => node.opened!.log.tail)
    ]
  }
  t.same(await story(), await story())
})
