// Clients that reach the cluster only through one address: their calls, locks and watches outlast the faults of nodes.
import { t } from 'tap'
import { Client } from '../../lib/client/kv-client.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { LoadBalancer } from '../helpers/sim/load-balancer.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

async function setUp(seed: number, nodes = 3) {
  const sim = await new SimClients(seed, nodes).awaitBootstrap()
  const { cluster } = sim
  await sim.rest(500)
  const balancer = new LoadBalancer(cluster)
  const connect = (process: number) =>
    new Client(balancer.clientParts(process), [balancer.endpoint], { timeout: '60s' })
  const nodeOf = ({ internals }: Client): SimNode =>
    cluster.nodes.find(({ id }) => id === internals.session.context.connections.active!.nodeId)!
  const setLinks = (action: 'cut' | 'heal', node: SimNode): void => {
    for (const other of cluster.nodes) {
      cluster.memoryNetwork[action](node.host, other.host)
      cluster.memoryNetwork[action](other.host, node.host)
    }
  }
  return { sim, cluster, balancer, connect, nodeOf, setLinks }
}

for (const seed of [1, 2, ...freshSeeds(2)]) {
  t.test(`calls continue after each fault of the client's node, and are applied once (seed ${seed})`, async t => {
    const { sim, cluster, balancer, connect, nodeOf, setLinks } = await setUp(seed, seed % 2 === 0 ? 5 : 3)
    const random = cluster.world.random('faults')
    const db = connect(10)
    const lock = await sim.end(db.lock('report', { ttl: '30s' }))
    const mirror = await sim.end(db.mirror({ prefix: 'count' }))
    for (let step = 1; step <= 9; step++) {
      const fault = (['cut', 'stop', 'power'] as const)[(seed + step) % 3]!
      const node = nodeOf(db)
      if (fault === 'cut') setLinks('cut', node)
      else if (fault === 'power') node.crash('power')
      else await sim.end(node.stop())
      const calls = Promise.all([db.increment('count'), db.get('count')]).then(() => sim.now)
      const isDropped = (): boolean => balancer.targets.length > 0 && !balancer.targets.includes(node)
      // A health check needs its timeout to notice a silent machine.
      if (fault === 'power') await sim.rest(1_000)
      if (fault !== 'stop') await cluster.runAsync(30_000, isDropped)
      const since = sim.now
      const tookMs = (await sim.end(calls)) - since
      t.ok(tookMs < (fault === 'stop' ? 1_000 : 3_000), `${fault} of ${node.id}: ${Math.round(tookMs)} ms`)
      await sim.rest(500)
      t.equal(mirror.get('count')?.value, String(step))
      if (fault === 'cut') setLinks('heal', node)
      else node.start()
      await cluster.runAsync(30_000, () => balancer.targets.length === cluster.nodes.length)
      balancer.checkMs = 200 + random.below(3_000)
      await sim.rest(1_500 + random.below(2_000))
    }
    t.equal(lock.signal.aborted, false)
  })
}

for (const fault of ['cut off', 'dead', 'dead before the first call'] as const) {
  t.test(`a client backs off while the balancer keeps a node that is ${fault}, and then leaves it`, async t => {
    const { sim, cluster, balancer, connect, setLinks } = await setUp(1)
    balancer.checkMs = 3_600_000
    await sim.rest(500)
    const [node, ...others] = cluster.nodes
    balancer.targets = [node!]
    const db = connect(10)
    if (fault !== 'dead before the first call') await sim.end(db.ready())
    if (fault === 'cut off') setLinks('cut', node!)
    else node!.crash('killed')
    // A hanging dial then ends only when the client gives it up.
    cluster.memoryNetwork.silenceMs = 3_600_000
    const call = db.increment('count')
    await sim.rest(30_000)
    t.ok(balancer.dials < 35, `${balancer.dials} dials`)
    const links = [...cluster.memoryNetwork.links].filter(({ host }) => host === 'c10')
    t.ok(links.length <= cluster.nodes.length + 2, `${links.length} links and dials`)
    balancer.targets = others.filter(other => other !== cluster.leader)
    const failedDials = balancer.dials
    t.ok(await cluster.runAsync(2_500, () => balancer.dials > failedDials), 'it dials again')
    await sim.end(call, 500)
    const { dials } = balancer
    await sim.rest(10_000)
    t.equal(balancer.dials, dials, 'a client with a healthy node does not dial')
  })
}

t.test('a request that only the leader answers finds it behind the balancer', async t => {
  const { sim, cluster, connect } = await setUp(1)
  const clients = cluster.nodes.map((_, at) => connect(10 + at))
  for (const db of clients) await sim.end(db.ready())
  for (const db of clients) t.equal((await sim.end(db.cluster.members(), 5_000)).length, 3)
})
