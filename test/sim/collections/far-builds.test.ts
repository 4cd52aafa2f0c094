// Builds and drops between far nodes, with faults while many of their steps are in flight.
import { t } from 'tap'
import { indexCommand, listIndexes } from '../../../lib/collection/admin/index-admin.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import type { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import { account, binaryOf, checkedIndexes, declareIndex } from '../../helpers/cluster/indexed-accounts.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const records = 100
const indexesOf = (node: SimNode) => (node.machine as unknown as KvMachine).indexes

/** Each step adds one record. Resolves once ten steps are in flight. */
async function beginBuild() {
  const sim = await new SimClients(1, 3).awaitBootstrap()
  const { cluster } = sim
  const { db } = sim.client()
  const until = async (condition: () => boolean): Promise<void> => {
    if (!(await cluster.runAsync(30_000, condition))) throw new Error(`this never holds: ${String(condition)}`)
  }
  const declare = (field = 'email') => sim.end(declareIndex(db, 'a/', { field, unique: false, stepWork: 1 }))
  const drop = (id: number) =>
    sim.end(db.internals.session.sendWrite(indexCommand({ op: 'dropIndex', id, isForced: true })))
  const finish = async () => {
    await until(() => cluster.nodes.every(node => node.node !== null && node.machine?.backgroundWork === null))
    const entries = cluster.nodes.map(node => indexesOf(node).all.map(index => index.entries))
    return { entries, findings: (await sim.end(checkedIndexes(db))).flatMap(({ findings }) => findings) }
  }

  await sim.end(Promise.all(Array.from({ length: records }, (_, at) => db.put(`a/${at}`, account(`${at}`)))))
  const isNode = (host: string): boolean => cluster.nodes.some(node => node.host === host)
  cluster.memoryNetwork.carry = null
  cluster.memoryNetwork.delayMs = (from, to) => (isNode(from) && isNode(to) ? 75 : 0.5)
  for (const { disk } of cluster.nodes) Object.assign(disk.settings, { syncMsMin: 1, syncMsMax: 1 })
  await declare()
  const leader = cluster.leader!
  const { status } = leader.node!.raft
  await until(() => status.last.index - status.commit >= 10)
  return { sim, cluster, db, leader, until, declare, drop, finish }
}

const complete = { entries: [[records], [records], [records]], findings: [] }

t.test('a build takes many steps in each round trip, and then the cluster is idle', async t => {
  const { sim, cluster, leader, until, finish } = await beginBuild()
  const begunAt = sim.now
  await until(() => indexesOf(leader).nextBuild === null)
  t.ok(sim.now - begunAt < 6 * 150, `${sim.now - begunAt} ms`)
  const { expiries } = leader.node!.counters
  t.strictSame(await finish(), complete)
  await cluster.runAsync(1_000)
  t.equal(leader.node!.counters.expiries, expiries)
})

t.test('the next leader completes a build, beside writes and an expiry', async t => {
  const { sim, cluster, db, leader, until, finish } = await beginBuild()
  const writes = [db.delete('a/0'), db.put('a/new', account('new')), db.put('a/brief', account('x'), { ttl: 1_000 })]
  leader.crash('killed')
  await until(() => cluster.leader !== null)
  leader.start()
  await sim.end(Promise.all(writes))
  await cluster.runAsync(2_000)
  t.strictSame(await finish(), complete)
})

t.test('a leader that was cut off loses its steps, and its index is still complete', async t => {
  const { cluster, leader, until, finish } = await beginBuild()
  const others = cluster.nodes.filter(node => node !== leader)
  const heal = cluster.links.cut(
    [leader.host],
    others.map(({ host }) => host)
  )
  await until(() => others.some(({ node }) => node!.raft.status.role === 'leader'))
  heal()
  t.strictSame(await finish(), complete)
})

t.test('an index can be dropped and declared again between its steps', async t => {
  const { declare, drop, finish } = await beginBuild()
  await drop(1)
  await declare()
  t.strictSame(await finish(), complete)
})

t.test('on nearly full disks a drop ends, and no step of it advances a waiting build', async t => {
  const { sim, cluster, db, leader, until, declare, drop, finish } = await beginBuild()
  await declare('name')
  // A leader without space would hand over.
  for (const node of cluster.nodes) if (node !== leader) node.disk.settings.space = 'scarce'
  await cluster.runAsync(500)
  const { visitedKeys } = indexesOf(leader).withId(2)!
  await drop(1)
  await until(() => indexesOf(leader).nextDrop === null)
  await cluster.runAsync(500)
  const listed = await sim.end(listIndexes(binaryOf(db)))
  t.strictSame(
    listed.map(index => [index.state, index.visitedKeys]),
    [['building', visitedKeys]]
  )
  for (const { disk } of cluster.nodes) disk.settings.space = 'ample'
  t.strictSame(await finish(), complete)
})
