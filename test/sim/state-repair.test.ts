// Corrupt blocks of the state are repaired in place with the help of the other members, also if each member has some.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Client } from '../../lib/client/kv-client.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { SimulatedCaller } from '../../lib/sim/workload/workload.ts'
import { comesToRest, fill, type LoadedCluster, underLoad } from '../helpers/sim/cluster-under-load.ts'

const compactedLog = { logBytesMax: 4096, scrubAfterMs: 3000, scrubEveryMs: 3000 }

/** Flips a bit in each block that holds this text. */
function corruption({ disk }: SimNode, text: string): void {
  let count = 0
  for (const [name, file] of [...disk.states.values()].at(-1)!.files) {
    const at = name.endsWith('.table') ? file.bytes.indexOf(text) : -1
    if (at < 0) continue
    file.flipBit(below => (below > 8 ? at : 0), true)
    count++
  }
  if (count === 0) throw new Error(`${text} is not on the disk`)
}

async function withFilledState(seed: number, limits = compactedLog): Promise<LoadedCluster> {
  const harness = await underLoad(seed, limits)
  harness.workload.stop()
  await fill(harness.cluster, 100, 1000)
  await harness.cluster.runAsync(1000)
  t.ok(
    harness.cluster.nodes.every(({ log }) => log!.base.index > 0),
    'no log leads to the state'
  )
  return harness
}

const isRepaired = ({ warnings }: LoadedCluster, { id }: SimNode): boolean =>
  warnings.get(id)?.includes('the state has been repaired') === true

t.test(
  'each of three members has corruption at another place: all of it is repaired, and nothing is replaced',
  async t => {
    const harness = await withFilledState(1)
    const { cluster } = harness
    for (const [at, node] of cluster.nodes.entries()) corruption(node, `filled ${20 + 30 * at}`)
    t.ok(await cluster.runAsync(30_000, () => cluster.nodes.every(node => isRepaired(harness, node))))
    t.same(
      cluster.nodes.map(({ snapshots }) => snapshots),
      [0, 0, 0]
    )
    await comesToRest(t, harness)
  }
)

t.test('a write to a key in a corrupt block waits for the repair, and succeeds', async t => {
  const harness = await withFilledState(2, { ...compactedLog, scrubAfterMs: 3_600_000, scrubEveryMs: 3_600_000 })
  const { cluster } = harness
  const leader = cluster.leader!
  for (const node of cluster.nodes) {
    node.crash('killed')
    corruption(node, `filled ${node === leader ? 40 : 70}`)
    node.start()
  }
  t.ok(await cluster.runAsync(10_000, () => cluster.leader !== null))
  const from = cluster.world.now
  await fill(cluster, 100, 900)
  t.ok(cluster.world.now - from < 5_000, `it took ${cluster.world.now - from} ms`)
  t.ok(cluster.nodes.every(({ snapshots }) => snapshots === 0))
  await comesToRest(t, harness)
})

t.test('a repair waits for the next flush if the revision of the last one has been compacted', async t => {
  const harness = await withFilledState(4, { ...compactedLog, scrubAfterMs: 3_600_000, scrubEveryMs: 3_600_000 })
  const { cluster, follower } = harness
  for (const { limits } of cluster.nodes) Object.assign(limits, { flushAfterMs: 3000 })
  await cluster.runAsync(1000)
  await fill(cluster, 10, 900)
  const caller = new SimulatedCaller(cluster, 8)
  const client = new Client(caller.parts, caller.endpoints)
  // Right after a flush, so that the next one comes later.
  const before = follower.node!.counters.flushes
  t.ok(await cluster.runAsync(4000, () => follower.node!.counters.flushes > before))
  let isCompacted = false
  void client
    .put('last', 'value')
    .then(({ revision }) => client.cluster.compact(revision))
    .then(() => (isCompacted = true))
  t.ok(await cluster.runAsync(1000, () => isCompacted))
  // The follower learns of the compaction after the client.
  await cluster.runAsync(100)
  corruption(follower, 'filled 70')
  const flushes = follower.node!.counters.flushes
  follower.node!.reportStateCorruption(new StrettoError('CORRUPT', 'a corrupt block'))
  t.ok(await cluster.runAsync(10_000, () => isRepaired(harness, follower)))
  t.ok(follower.node!.counters.flushes > flushes)
  t.equal(follower.snapshots, 0)
  void client.close()
  await comesToRest(t, harness)
})
