// Corrupt data that nothing reads: scrubbing finds it, the log is compacted past it or the state replaced, and nothing
// is lost.

import { t } from 'tap'
import type { SimDatabase } from '../../lib/sim/disk/sim-database.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { readBlockKey } from '../../lib/storage/log/block-index.ts'
import { comesToRest, fill, type LoadedCluster, underLoad } from '../helpers/sim/cluster-under-load.ts'

const scrubbed = { scrubAfterMs: 3000, scrubEveryMs: 3000 }

/** Whether all blocks of the log can be read. */
async function isWhole({ cluster }: LoadedCluster, node: SimNode): Promise<boolean> {
  const log = node.log!
  let sound = true
  let under = 1
  const read = (from: number): void => {
    if (from > log.tail.index) return void under--
    log.readFromDisk(from, 1_000_000, (error, blocks) => {
      if (error !== null || blocks === null || blocks.length === 0) {
        sound = false
        under--
      } else {
        const last = blocks.at(-1)!
        read(last.first + last.count)
      }
    })
  }
  read(log.base.index + 1)
  await cluster.runAsync(5000, () => under === 0)
  return sound && under === 0
}

/** Changes the value on disk, and the one that an open database returns. */
function corruption(database: SimDatabase, text: string): void {
  const { key, value } = database.durable.get(text)!
  const altered = new Uint8Array(value)
  altered[altered.length >> 1]! ^= 4
  database.alter(text, altered)
  if (database.seen.has(text)) database.seen.set(text, { key, value: altered })
}

/** Corrupts the first block of each table. */
function corruptionState({ disk }: SimNode): void {
  for (const [name, file] of disk.states.get('state-1')!.files) {
    if (name.endsWith('.table')) file.flipBit(below => Math.min(40, below - 1), true)
  }
}

/** Corrupts the block with the entry of this key. */
function corruptionRowOf({ disk }: SimNode, key: string): void {
  for (const file of disk.states.get('state-1')!.files.values()) {
    const at = file.bytes.indexOf(key)
    if (at >= 0) file.flipBit(below => (below > 8 ? at : 0), true)
  }
}

/** Corrupts a log block whose entries the state contains, and returns its last index. */
function corruptionLog(node: SimNode): number {
  const { log } = node.disk
  const blocks = [...log.durable.entries()].flatMap(([text, { key }]) => {
    const card = readBlockKey(key)
    return card === null || card.hasMembership ? [] : [{ text, last: card.first + card.count - 1 }]
  })
  const chosen = blocks[blocks.length >> 1]!
  corruption(log, chosen.text)
  node.disk.faultCounts['bit-rot']++
  return chosen.last
}

function corruptionsOf({ node }: SimNode): number {
  return node?.counters.damagesFound ?? 0
}

t.test('a log block that was corrupt while the node was down is detected and compacted away', async t => {
  for (const seed of [1, 2, 3]) {
    const harness = await underLoad(seed, scrubbed)
    const { cluster, follower } = harness
    follower.crash('killed')
    const last = corruptionLog(follower)
    follower.start()
    t.ok(await cluster.runAsync(20_000, () => follower.log !== null && follower.log.base.index >= last))
    t.match(harness.warnings.get(follower.id), [
      /^the log is corrupt: the block of the records \d+ to \d+ is corrupt on disk$/
    ])
    t.equal(corruptionsOf(follower), 1)
    await comesToRest(t, harness)
    t.ok(await isWhole(harness, follower))
    t.equal(follower.snapshots, 0)
    t.equal(follower.log!.base.state, 1, 'the state was not replaced')
  }
})

t.test('a log block that is corrupt while the node runs is detected by a later scrub, also on a leader', async t => {
  for (const [seed, leads] of [
    [4, false],
    [5, true]
  ] as const) {
    const harness = await underLoad(seed, scrubbed)
    const { cluster } = harness
    // Blocks written by this run are still in memory.
    const node = leads ? cluster.leader! : harness.follower
    node.crash('killed')
    node.start()
    t.ok(await cluster.runAsync(10_000, () => node.node !== null && cluster.leader !== null))
    if (leads) {
      t.ok(
        await cluster.runAsync(
          10_000,
          () => cluster.leader !== null && cluster.leader.node!.raft.status.peers.length === 2
        )
      )
      const leader = cluster.leader!
      if (leader !== node) leader.node!.transferLeadership(node.key)
      t.ok(await cluster.runAsync(10_000, () => cluster.leader === node), 'it is the leader')
    }
    const last = corruptionLog(node)
    t.ok(await cluster.runAsync(20_000, () => node.log !== null && node.log.base.index >= last))
    t.equal(corruptionsOf(node), 1)
    if (leads)
      t.ok(
        await cluster.runAsync(5000, () => cluster.leader !== null && cluster.leader !== node),
        'it transfers leadership'
      )
    await comesToRest(t, harness)
    t.ok(await isWhole(harness, node))
  }
})

t.test('a corrupt log block that a follower needs is compacted away long before the next scrub', async t => {
  const harness = await underLoad(12)
  const { cluster, follower } = harness
  follower.crash('killed')
  await cluster.runAsync(5000)
  harness.workload.stop()
  await cluster.runAsync(1000)
  const others = cluster.nodes.filter(node => node !== follower)
  // Blocks written by this run are still in memory.
  for (const node of others) node.crash('killed')
  for (const node of others) node.start()
  t.ok(await cluster.runAsync(10_000, () => cluster.leader !== null))
  await cluster.runAsync(3000)
  const leader = cluster.leader!
  corruptionLog(leader)
  // The follower is now needed for each commit.
  const other = others.find(node => node !== leader)!
  other.crash('killed')
  follower.start()
  const { last } = leader.node!.raft.status
  t.ok(await cluster.runAsync(20_000, () => (follower.node?.raft.status.commit ?? 0) >= last.index))
  other.start()
  await comesToRest(t, harness)
})

t.test('a cluster of one survives a corrupt log block that its state contains', async t => {
  const harness = await underLoad(6, scrubbed, 1)
  const { cluster, follower: only } = harness
  only.crash('killed')
  const last = corruptionLog(only)
  only.start()
  t.ok(await cluster.runAsync(20_000, () => only.log !== null && only.log.base.index >= last))
  await comesToRest(t, harness)
  t.ok(await isWhole(harness, only))
})

t.test('a state with a corrupt row that nothing reads is replaced by a snapshot of the leader', async t => {
  for (const seed of [7, 8]) {
    const harness = await underLoad(seed, scrubbed)
    const { cluster, follower } = harness
    // The log is compacted, so the state cannot be rebuilt from it.
    for (const { limits } of cluster.nodes) limits.logBytesMax = 4096
    t.ok(await cluster.runAsync(20_000, () => follower.log!.base.index > 0))
    harness.workload.stop()
    await cluster.runAsync(1000)
    corruptionState(follower)
    t.ok(await cluster.runAsync(30_000, () => follower.snapshots === 1))
    t.match(harness.warnings.get(follower.id)!.join(), /the state is corrupt: the (copy of the )?block at byte 0/)
    await comesToRest(t, harness)
  }
})

t.test('a corrupt state is replaced while clients write more than the log keeps', async t => {
  const harness = await underLoad(7, { ...scrubbed, logBytesMax: 16_384, snapshotBytesPerSecond: 100_000 })
  const { cluster, follower } = harness
  await fill(cluster, 200, 1000)
  await cluster.runAsync(2000)
  t.ok(follower.log!.base.index > 0)
  corruptionState(follower)
  for (let round = 0; round < 30 && follower.snapshots === 0; round++) {
    await fill(cluster, 5, 900)
    await cluster.runAsync(500)
  }
  t.equal(follower.snapshots, 1)
  await comesToRest(t, harness)
})

t.test('corruption that a merge detects is repaired with the help of the other members, without a scrub', async t => {
  const harness = await underLoad(11)
  const { cluster, follower } = harness
  for (const { limits } of cluster.nodes) limits.logBytesMax = 4096
  harness.workload.stop()
  await fill(cluster, 100, 1000)
  await cluster.runAsync(1000)
  t.ok(follower.log!.base.index > 0)
  corruptionRowOf(follower, 'filled 55')
  const repaired = 'the state has been repaired'
  // None of these keys is in the corrupt block.
  for (let round = 0; round < 30 && harness.warnings.get(follower.id)?.at(-1) !== repaired; round++) {
    await fill(cluster, 40, 1000)
    await cluster.runAsync(300)
  }
  t.match(harness.warnings.get(follower.id), [
    /^the state is corrupt, and is repaired with the help of other members: .* at byte \d+/,
    repaired
  ])
  t.equal(follower.snapshots, 0)
  await comesToRest(t, harness)
})

t.test('a leader with a corrupt state transfers leadership before it gets a snapshot', async t => {
  const harness = await underLoad(9, scrubbed)
  const { cluster } = harness
  for (const { limits } of cluster.nodes) limits.logBytesMax = 4096
  t.ok(await cluster.runAsync(20_000, () => cluster.leader !== null && cluster.leader.log!.base.index > 0))
  harness.workload.stop()
  await cluster.runAsync(1000)
  const leader = cluster.leader!
  const { term } = leader.node!.raft.status
  corruptionState(leader)
  t.ok(await cluster.runAsync(30_000, () => leader.snapshots === 1))
  t.ok(cluster.leader !== leader && cluster.leader!.node!.raft.status.term === term + 1, 'by one election')
  await comesToRest(t, harness)
})

t.test('a cluster of one keeps a corrupt state, since there is no other copy', async t => {
  const harness = await underLoad(10, scrubbed, 1)
  const { cluster, follower: only } = harness
  only.limits.logBytesMax = 4096
  t.ok(await cluster.runAsync(20_000, () => only.log!.base.index > 0))
  harness.workload.stop()
  await cluster.runAsync(1000)
  corruptionState(only)
  const { node } = only
  t.ok(await cluster.runAsync(20_000, () => corruptionsOf(only) >= 2), 'it reports the corruption each time')
  t.equal(only.node, node, 'and keeps running')
})
