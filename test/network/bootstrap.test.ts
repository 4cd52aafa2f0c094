// Bootstrap of a cluster: nodes start in any order, restart and lose their disks, and there is never more than one
// cluster.
import fc from 'fast-check'
import { t } from 'tap'
import { Bootstrap, type BootstrapOptions, type BootstrappedCluster, clusterIdOf } from '../../lib/network/bootstrap.ts'
import type { AwaitedNode, BootstrapPlan, BootstrapSurvey } from '../../lib/network/bootstrap-plan.ts'
import { PeerTransport } from '../../lib/network/peer-transport.ts'
import { type Membership, memberKey } from '../../lib/raft/types.ts'
import { type MemoryRig, memoryRig, socketRig } from '../helpers/node/transport-harness.ts'
import { secret, type TransportRig } from '../helpers/suites/transport.ts'

const numRuns = Number(process.env['FC_RUNS'] ?? 60)

/** A node with a data directory that survives restarts, and the result of its bootstrap. */
class Founder {
  readonly host: string
  incarnation: string
  /** The content of its data directory; null while it is empty. */
  founded: BootstrappedCluster | null = null
  /** It has found a cluster that was created without it. */
  isLeftOut = false
  survey: BootstrapSurvey | null = null
  plan: BootstrapPlan
  waiting: readonly AwaitedNode[] = []
  /** Log lines of its transport as a member. */
  readonly lines: string[] = []
  boot = 0
  running: Bootstrap | PeerTransport | null = null
  /** How long its disk takes to store the cluster. */
  diskMs = 3
  /** Whether its transport as a member listens. */
  serving = false
  readonly #rig: TransportRig
  readonly #options: Partial<BootstrapOptions>

  constructor(
    rig: TransportRig,
    host: string,
    hosts: readonly string[],
    options: Partial<BootstrapOptions> = {},
    plan: Partial<BootstrapPlan> = {}
  ) {
    this.#rig = rig
    this.host = host
    this.#options = options
    const founders = new Map(hosts.map(host => [host, rig.dialAt(host)]))
    this.plan = { founders, others: [], hasFixedIds: true, isPassive: false, init: null, ...plan }
    this.incarnation = host.slice(1).padStart(16, '0')
  }

  start(): void {
    this.boot++
    if (this.founded === null) this.#found()
    else this.#serve(this.founded)
  }

  stop(): void {
    const { running } = this
    this.running = null
    this.serving = false
    running?.close(() => {})
  }

  follow(plan: Partial<BootstrapPlan>): void {
    this.plan = { ...this.plan, ...plan }
    if (this.running instanceof Bootstrap) this.running.follow(this.plan)
  }

  wipe(incarnation: string): void {
    this.founded = null
    this.incarnation = incarnation
  }

  #found(): void {
    const founding = new Bootstrap(
      {
        env: this.#rig.env(this.host),
        net: this.#rig.net(this.host),
        listen: this.#rig.listenAt(this.host),
        id: this.host,
        incarnation: this.incarnation,
        boot: this.boot,
        machine: [1, 1],
        secret,
        listening: port => this.#rig.listens(this.host, port),
        surveyed: survey => {
          this.survey = survey
          this.waiting = survey.waiting
          this.isLeftOut = survey.clusters.length > 0
        },
        ...this.#options
      },
      this.plan
    )
    this.running = founding
    founding.start((error, founded) => {
      if (this.running !== founding) return
      if (error !== null) throw error
      // While the disk writes, other nodes still get answers.
      this.#rig.env(this.host).after(this.diskMs, () => {
        if (this.running !== founding) return
        this.founded = founded
        founding.close(() => {
          if (this.running === founding) this.#serve(founded)
        })
      })
    })
  }

  #serve(founded: BootstrappedCluster): void {
    const peers = new PeerTransport({
      env: this.#rig.env(this.host),
      net: this.#rig.net(this.host),
      listen: this.#rig.listenAt(this.host),
      self: memberKey(this.host, this.incarnation),
      clusterId: founded.clusterId,
      boot: this.boot,
      machine: [1, 1],
      secret,
      bootstrapMembership: founded.membership,
      log: line => this.lines.push(line)
    })
    this.running = peers
    peers.receive({
      message: () => {},
      forwarded: () => {},
      asked: () => {},
      chunk: () => {},
      connected: () => {},
      disconnected: () => {}
    })
    peers.listen((error, listener) => {
      if (error !== null) return
      this.#rig.listens(this.host, listener.port)
      this.serving = true
    })
    peers.connect(founded.membership.members)
  }
}

function founders(rig: TransportRig, count: number, plan: Partial<BootstrapPlan> = {}): Founder[] {
  const hosts = Array.from({ length: count }, (_, at) => `n${at + 1}`)
  return hosts.map(host => new Founder(rig, host, hosts, {}, plan))
}

function agreed(nodes: readonly Founder[]): boolean {
  const first = nodes[0]!.founded
  return first !== null && nodes.every(node => node.founded?.clusterId === first.clusterId)
}

t.test('three nodes form a cluster with sorted voters, and the hash of its membership as its id', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  for (const node of nodes.toReversed()) node.start()
  t.ok(await rig.until(() => agreed(nodes)))
  const { membership, clusterId } = nodes[0]!.founded!
  const keys = nodes.map(node => memberKey(node.host, node.incarnation))
  const expected: Membership = {
    voters: keys,
    outgoing: null,
    learners: [],
    members: nodes.map((node, at) => ({
      key: keys[at]!,
      id: node.host,
      incarnation: node.incarnation,
      address: rig.dialAt(node.host)
    }))
  }
  t.same(membership, expected)
  t.match(clusterId, /^[0-9a-f]{32}$/)
  t.equal(clusterId, clusterIdOf(expected))
})

t.test('a member logs nothing while another node is still bootstrapping', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  nodes[2]!.diskMs = 300
  for (const node of nodes) node.start()
  t.ok(await rig.until(() => nodes[0]!.serving && nodes[1]!.serving))
  t.equal(nodes[2]!.founded, null)
  t.ok(await rig.until(() => nodes.every(node => node.serving)))
  t.same(
    nodes.flatMap(node => node.lines),
    []
  )
})

t.test('a single node forms its cluster at once', async t => {
  const rig = memoryRig()
  const [node] = founders(rig, 1)
  node!.start()
  t.ok(await rig.until(() => node!.founded !== null))
})

t.test('a node reports which nodes it waits for, and why', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  nodes[0]!.start()
  rig.time.run(100)
  t.same(
    nodes[0]!.waiting.map(({ id }) => id),
    ['n2', 'n3']
  )
  t.match(nodes[0]!.waiting[0]!.reason, /cannot reach n2:7000/)
  nodes[1]!.start()
  await rig.until(() => nodes[0]!.waiting.length === 1)
  t.equal(nodes[0]!.waiting[0]!.id, 'n3')
  rig.time.run(60_000)
  t.ok(nodes.every(node => node.founded === null))
  nodes[2]!.start()
  t.ok(await rig.until(() => agreed(nodes)))
})

t.test('nodes that wait for init form no cluster, and learn of a call at another node', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3, { isPassive: true })
  for (const node of nodes) node.start()
  rig.time.run(60_000)
  for (const node of nodes) t.same([node.founded, node.waiting, node.survey!.init], [null, [], null])
  const init = { number: 1, overruled: ['n9:7000'] }
  nodes[0]!.follow({ isPassive: false, init })
  rig.time.run(1_000)
  for (const node of nodes.slice(1)) {
    t.same([node.founded, node.survey!.init], [null, init])
    node.follow({ isPassive: false, init })
  }
  t.ok(await rig.until(() => agreed(nodes)))
})

t.test('an address that is silent or refuses the handshake keeps every founder waiting, until it answers', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  nodes[2]!.follow({ others: ['n4:7000'] })
  for (const node of nodes) node.start()
  rig.time.run(60_000)
  t.match(nodes[2]!.waiting, [{ id: 'n4:7000', reason: /^it may belong to a cluster.*cannot reach/ }])
  t.same(nodes[0]!.waiting, [{ id: 'n3', reason: 'it is still waiting for another node' }])
  const stranger = new Founder(rig, 'n4', [], { secret: new Uint8Array(1) })
  stranger.start()
  rig.time.run(60_000)
  t.match(nodes[2]!.waiting, [{ id: 'n4:7000', reason: /secrets of the two nodes differ/ }])
  t.same(nodes[2]!.survey!.silent, [], 'stretto init does not overrule a node that runs')
  t.ok(nodes.every(node => node.founded === null))
  stranger.stop()
  const fourth = new Founder(rig, 'n4', [])
  fourth.start()
  t.ok(await rig.until(() => agreed(nodes)))
  fourth.follow({ others: ['n1:7000'] })
  t.ok(await rig.until(() => fourth.isLeftOut))
})

t.test('an overruled address is not waited for, unless a cluster answers there', async t => {
  const rig = memoryRig()
  const plan = { others: ['n4:7000'], init: { number: 1, overruled: ['n4:7000'] } }
  const nodes = founders(rig, 3, plan)
  for (const node of nodes) node.start()
  t.ok(await rig.until(() => nodes.every(node => node.serving)))
  const late = new Founder(
    rig,
    'n5',
    ['n5', 'n6'],
    {},
    { others: ['n1:7000'], init: { number: 1, overruled: ['n1:7000'] } }
  )
  late.start()
  t.ok(await rig.until(() => late.isLeftOut))
})

t.test('an address at which a cluster has answered is waited for, even when nothing names it any more', async t => {
  const rig = memoryRig()
  const [member] = founders(rig, 1) as [Founder]
  const late = new Founder(rig, 'n2', ['n2'], {}, { others: ['n1:7000'] })
  member.start()
  await rig.until(() => member.serving)
  late.start()
  await rig.until(() => late.isLeftOut)
  member.stop()
  late.follow({ others: [] })
  rig.time.run(60_000)
  t.equal(late.founded, null)
  t.match(late.waiting, [{ id: 'n1:7000', reason: /^it has belonged to cluster \w+, and does not say so/ }])
})

t.test('two groups create one cluster, if one of them knows the other at any time', async t => {
  const [first, second] = [
    ['n1', 'n2', 'n3'],
    ['n4', 'n5', 'n6']
  ] as const
  for (let seed = 1; seed <= numRuns; seed++) {
    const rig = memoryRig(seed)
    const listOf = (hosts: readonly string[]) => new Map(hosts.map(host => [host, rig.dialAt(host)]))
    const informed = first.map(host => new Founder(rig, host, first, {}, { others: [...listOf(second).values()] }))
    const ignorant = second.map(host => new Founder(rig, host, []))
    for (const node of [...informed, ...ignorant]) node.start()
    // DNS tells the second group of itself alone, at some point of the first group's bootstrap.
    rig.time.run(seed / 3)
    for (const node of ignorant) node.follow({ founders: listOf(second) })
    rig.time.run(1_000)
    const clusters = new Set([...informed, ...ignorant].flatMap(({ founded }) => founded?.clusterId ?? []))
    if (clusters.size > 1) return t.fail(`seed ${seed} has two clusters`)
    for (const node of ignorant) node.follow({ founders: listOf(first) })
    if (!rig.time.until(() => agreed(informed) || agreed(ignorant), 10_000))
      return t.fail(`seed ${seed} has no cluster`)
  }
  t.pass()
})

interface Step {
  readonly node: number
  readonly act: 'start' | 'stop' | 'wipe'
  readonly ms: number
}

/** Starts, stops and wipes nodes, then starts all. Returns whether there was exactly one cluster. */
function play(rig: MemoryRig, nodes: readonly Founder[], steps: readonly Step[]): boolean {
  let wipes = 0
  const ever = new Set<string>()
  const noted = () => {
    for (const node of nodes) if (node.founded !== null) ever.add(node.founded.clusterId)
    return false
  }
  for (const { node: at, act, ms } of steps) {
    const node = nodes[at % nodes.length]!
    if (act === 'start') {
      if (node.running === null) node.start()
    } else {
      node.stop()
      if (act === 'wipe' && wipes++ < 2) node.wipe(`${wipes}`.padStart(16, 'a'))
    }
    rig.time.until(noted, ms)
  }
  for (const node of nodes) if (node.running === null) node.start()
  rig.time.until(noted, 20_000)
  if (ever.size > 1) return false
  const lost = nodes.filter(node => node.founded === null)
  // Only nodes whose disks were wiped after the bootstrap are not members, and they have found the cluster.
  return lost.every(node => node.isLeftOut) && ever.size === 1
}

const stepArb: fc.Arbitrary<Step> = fc.record({
  node: fc.nat({ max: 4 }),
  act: fc.constantFrom('start' as const, 'start' as const, 'start' as const, 'stop' as const, 'wipe' as const),
  ms: fc.oneof(fc.nat({ max: 20 }), fc.nat({ max: 1500 }))
})

for (const count of [3, 5]) {
  t.test(`${count} nodes that are started, stopped and wiped in any order form one cluster`, async t => {
    fc.assert(
      fc.property(fc.nat({ max: 1_000_000 }), fc.array(stepArb, { maxLength: 25, size: 'max' }), (seed, steps) => {
        const rig = memoryRig(seed)
        return play(rig, founders(rig, count), steps)
      }),
      { numRuns }
    )
    t.pass()
  })
}

t.test('a node that stopped before it had stored the cluster joins it at its next start', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  for (const node of nodes) node.start()
  // All nodes stop that have not stored the cluster when the first one has.
  await rig.until(() => nodes[0]!.founded !== null || nodes[1]!.founded !== null)
  const early = nodes.filter(node => node.founded === null)
  for (const node of early) node.stop()
  rig.time.run(5000)
  for (const node of early) node.start()
  t.ok(await rig.until(() => agreed(nodes)))
})

t.test('a node keeps its decision while its disk is slow', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  for (const node of nodes) {
    node.diskMs = 3000
    node.start()
  }
  rig.time.run(1000)
  // All have decided. Two stop before their disks have stored it, and one of them loses its disk.
  for (const node of nodes.slice(1)) node.stop()
  nodes[2]!.wipe('ffffffffffffffff')
  for (const node of nodes.slice(1)) node.start()
  t.ok(await rig.until(() => agreed(nodes.slice(0, 2)) && nodes[2]!.isLeftOut))
  t.equal(nodes[2]!.founded, null)
})

t.test('two machines with the same id do not lead to two clusters', async t => {
  const hosts = ['n1', 'n2', 'n3']
  for (let seed = 1; seed <= 40; seed++) {
    const rig = memoryRig(seed)
    const nodes = founders(rig, 3)
    const second = new Founder(rig, 'n5', hosts, { id: 'n3' })
    const [one, two, three] = nodes as [Founder, Founder, Founder]
    for (const node of [...nodes, second]) node.start()
    const split = () => one.founded !== null && two.founded !== null && !agreed([one, two])
    // Both machines restart again and again, each with a new directory, as containers without a volume do.
    for (let round = 0; round < 5; round++) {
      if (rig.time.until(split, 700)) break
      for (const [at, node] of [three, second].entries()) {
        node.stop()
        if (node.founded === null) node.wipe(`${at}${round}`.padStart(16, 'a'))
        if (!node.isLeftOut) node.start()
      }
    }
    second.stop()
    rig.time.until(() => split() || agreed([one, two]), 20_000)
    if (!agreed([one, two])) return t.fail(`seed ${seed}: ${one.founded?.clusterId} and ${two.founded?.clusterId}`)
  }
  t.pass()
})

t.test('a second machine with the id of a connected one is told so', async t => {
  const rig = memoryRig()
  const hosts = ['n1', 'n2', 'n3']
  const [one, , three] = founders(rig, 3) as [Founder, Founder, Founder]
  const second = new Founder(rig, 'n5', hosts, { id: 'n3' })
  one.start()
  three.start()
  rig.time.run(100)
  second.start()
  const said = () => second.waiting.some(({ id, reason }) => id === 'n1' && /another node with the id n3/.test(reason))
  t.ok(await rig.until(said))
})

t.test('a wiped node finds the cluster instead of creating one', async t => {
  const rig = memoryRig()
  const nodes = founders(rig, 3)
  for (const node of nodes) node.start()
  await rig.until(() => nodes.every(node => node.serving))
  nodes[1]!.stop()
  nodes[1]!.wipe('ffffffffffffffff')
  nodes[1]!.start()
  t.ok(await rig.until(() => nodes[1]!.isLeftOut))
  t.same(nodes[1]!.survey!.clusters, [{ clusterId: nodes[0]!.founded!.clusterId, addresses: ['n1:7000', 'n3:7000'] }])
  t.equal(nodes[1]!.founded, null)
})

t.test('nodes with different cluster lists report the difference, and continue when it is corrected', async t => {
  const rig = memoryRig()
  const hosts = ['n1', 'n2']
  const one = new Founder(rig, 'n1', hosts)
  const other = new Map([
    ['n1', 'n1:7000'],
    ['n2', '10.0.0.2:7000']
  ])
  const two = new Founder(rig, 'n2', hosts, {}, { founders: other })
  one.start()
  two.start()
  const says = (node: Founder) => node.waiting.some(({ reason }) => reason.includes('the cluster lists differ: n2 is'))
  t.ok(await rig.until(() => says(one) && says(two)))
  rig.time.run(10_000)
  t.ok(one.founded === null && two.founded === null)
  two.stop()
  const mended = new Founder(rig, 'n2', hosts)
  mended.start()
  t.ok(await rig.until(() => agreed([one, mended])))
})

t.test('a cluster list without a node, or another secret, is reported and prevents the bootstrap', async t => {
  const rig = memoryRig()
  const one = new Founder(rig, 'n1', ['n1', 'n2'])
  const two = new Founder(rig, 'n2', ['n1', 'n2'], { secret: new Uint8Array(1) })
  const three = new Founder(rig, 'n3', ['n1', 'n3'])
  for (const node of [one, two, three]) node.start()
  rig.time.run(3000)
  t.match(one.waiting[0]!.reason, /secrets of the two nodes differ/)
  t.match(three.waiting[0]!.reason, /n3 is n3:7000 at n3 and nothing at n1/)
  t.ok([one, two, three].every(node => node.founded === null && !node.isLeftOut))
})

t.test('bootstrap over real sockets', async t => {
  const rig = await socketRig()
  const nodes = founders(rig, 3)
  for (const node of nodes) node.start()
  t.ok(await rig.until(() => agreed(nodes) && nodes.every(node => node.serving)))
  for (const node of nodes) {
    await new Promise<void>(resolve => (node.running as PeerTransport).close(() => resolve()))
  }
  await rig.end()
})
