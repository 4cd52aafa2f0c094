// Nodes whose disks refuse to read their states at the start recover without an operator.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

const keyCount = 60
const [seed] = freshSeeds(1)

/** Only the states have the keys, so no node can build its state again from its log. */
async function withCompactedLogs(): Promise<SimClients> {
  const sim = await new SimClients(seed!).awaitBootstrap()
  const { cluster } = sim
  for (const { limits } of cluster.nodes) Object.assign(limits, { logRecordsMax: 20, flushAfterMs: 200 })
  const { db } = sim.client()
  for (let at = 0; at < keyCount; at++) await sim.end(db.put(`key ${at}`, 'value'))
  await sim.end(db.close())
  if (!(await cluster.runAsync(30_000, () => cluster.nodes.every(({ log }) => log!.base.index > 0))))
    throw new Error('a log is not compacted')
  await sim.rest(1_000)
  return sim
}

function hasState({ node }: SimNode): boolean {
  return node?.raft.status.awaitsSnapshot === false
}

function restartUnreadable(node: SimNode): void {
  // A power failure could undo the compaction of the log.
  node.crash('killed')
  node.disk.settings.readErrorChance = 1
  node.start()
}

for (const outageMs of [15_000, 250_000]) {
  t.test(`the cluster serves again after no node could read its state for ${outageMs} ms`, async t => {
    const sim = await withCompactedLogs()
    const { cluster } = sim
    for (const node of cluster.nodes) restartUnreadable(node)
    await cluster.runAsync(outageMs)
    t.notOk(cluster.nodes.some(hasState))
    for (const { disk } of cluster.nodes) disk.settings.readErrorChance = 0
    t.ok(await cluster.runAsync(45_000, () => cluster.nodes.every(hasState)), `all recover with seed ${seed}`)
    t.equal(await sim.end(sim.client().db.count({ prefix: 'key ' })), keyCount)
  })
}

t.test('a node without a state keeps storing the log for a leader that needs it', async t => {
  const sim = await withCompactedLogs()
  const { cluster } = sim
  const [unreadable, stopped] = cluster.nodes.filter(node => node !== cluster.leader)
  // No snapshot is sent, so none ends the run.
  cluster.leader!.limits.snapshotSilenceMsMax = -1
  restartUnreadable(unreadable!)
  await cluster.runAsync(20_000, () => unreadable!.node !== null)
  const run = unreadable!.node
  t.ok(run?.raft.status.awaitsSnapshot)
  stopped!.crash('killed')
  t.notOk(await cluster.runAsync(70_000, () => unreadable!.node !== run), `its run goes on with seed ${seed}`)
})
