// What a cluster without requests does, counted in virtual time: heartbeats, log entries and flushes.
import { t } from 'tap'
import { Peers } from '../../lib/adapters/socket.io/peers.ts'
import { Client } from '../../lib/client/kv-client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { keyValueMachines } from '../../lib/sim/node/machines.ts'
import { SimulatedCaller } from '../../lib/sim/workload/workload.ts'
import { Scenario } from '../helpers/sim/scenario.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

async function clusterWithLease(nodes: number, ttl: number) {
  const scene = new Scenario({ seed: 7, nodes, machine: keyValueMachines })
  const { cluster } = scene
  const leader = await scene.elect()
  await scene.until('IU1', 'leases are supported', () => cluster.nodes.every(node => node.replicated!.version >= 2))
  const db = new Client<string>(new SimulatedCaller(cluster, 1).parts, cluster.endpoints)
  let isWritten = false
  void db.put('session', 'x', { ttl }).then(() => (isWritten = true))
  await scene.until('IL5', 'the put is answered', () => isWritten)
  void db.close()
  return { scene, leader, writtenAt: scene.now }
}

t.test('a key with a long ttl costs one log entry a minute and no flush, and the heartbeats share a turn', async t => {
  const { scene, leader } = await clusterWithLease(3, 1_800_000)
  await scene.pass(30_000)
  const { counters } = leader.node!
  const before = { records: counters.proposedRecords, flushes: counters.flushes }
  const beats: number[] = []
  scene.onSent = ({ message }) => void (message.kind === 'append' && beats.push(scene.now))
  await scene.pass(120_000)
  t.same([counters.proposedRecords - before.records, counters.flushes - before.flushes], [2, 0])
  t.ok(beats.length >= 2 * 1_195, 'each follower still gets ten heartbeats a second')
  t.ok(new Set(beats).size <= 1_210, `${new Set(beats).size} moments`)
})

t.test('the key expires on time', async t => {
  const { scene, leader, writtenAt } = await clusterWithLease(3, 45_000)
  await scene.until('IF1', 'the lease ends', () => leader.replicated!.inner.dueAt === Infinity, 60_000)
  t.ok(Math.abs(scene.now - writtenAt - 45_000) < 100, `after ${scene.now - writtenAt} ms`)
})

t.test('an orderly stop records the time, and a crash loses less than a minute', async t => {
  for (const isOrderly of [true, false]) {
    const { scene, leader } = await clusterWithLease(1, 1_800_000)
    await scene.pass(100_000)
    const { clusterTime } = leader.node!
    if (isOrderly) void leader.stop()
    else leader.crash('power')
    await scene.pass(5_000)
    leader.start()
    await scene.elect()
    const lostMs = clusterTime - leader.node!.clusterTime
    t.ok(isOrderly ? lostMs <= 0 : lostMs > 0 && lostMs < 60_000, `${lostMs} ms`)
  }
})

const lastIndexOf = ({ cluster }: SimClients): number =>
  Math.max(...cluster.nodes.map(({ replicated }) => replicated!.applied.index))

t.test('an idle client writes one log entry in ten seconds, however many workers and namespaces it has', async t => {
  for (const clientCount of [1, 3]) {
    const sim = await new SimClients(11).awaitBootstrap()
    for (const { db } of await sim.clients(clientCount)) {
      // They begin at different times, so their renewals must find each other.
      for (const name of ['mail', 'mail', 'images', 'reports', 'hooks', 'exports']) {
        createQueue(db, name).work(() => {}, { onError: error => t.error(error) })
        await sim.end(new Peers(db, 10_000, () => {}).grantLease())
        await sim.rest(1_100)
      }
    }
    await sim.rest(20_000)
    const before = lastIndexOf(sim)
    await sim.rest(60_000)
    t.equal(lastIndexOf(sim) - before, 6 * clientCount)
  }
})

t.test('a single job takes three log entries and one read', async t => {
  const sim = await new SimClients(12).awaitBootstrap()
  const { db } = sim.client()
  const queue = createQueue(db, 'mail')
  let completed = 0
  const pause = (): Promise<void> => new Promise(resolve => void db.internals.session.context.env.after(50, resolve))
  queue.work(() => pause().then(() => completed++), { ttl: '1d', onError: error => t.error(error) })
  // Comparisons of states are entries of the cluster, and not of the job.
  for (const { limits } of sim.cluster.nodes) limits.hashAfterMs = Infinity
  await sim.rest(30_000)
  const readCount = (): number => sim.cluster.nodes.reduce((sum, { node }) => sum + node!.counters.reads, 0)
  const [entries, reads] = [lastIndexOf(sim), readCount()]
  for (let count = 0; count < 10; count++) {
    await sim.end(queue.add(count))
    await sim.rest(300)
  }
  t.same(
    { completed, entries: lastIndexOf(sim) - entries, reads: readCount() - reads },
    { completed: 10, entries: 30, reads: 10 }
  )
})
