// Corrupt states: a node installs a snapshot of its leader, or rebuilds the state from its own log.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { comesToRest, earlyCompaction, underLoad } from '../helpers/sim/cluster-under-load.ts'
import { alterRows, withFlippedBit } from '../helpers/sim/state-image.ts'

t.test('a node with a corrupt state and a compacted log gets a snapshot from the leader', async t => {
  for (const seed of [1, 2]) {
    const harness = await underLoad(seed, earlyCompaction)
    const { cluster, follower } = harness
    const { base } = follower.log!
    t.ok(base.index > 0)
    follower.crash('killed')
    corruptionHead(follower)
    follower.start()
    t.ok(await cluster.runAsync(10_000, () => follower.snapshots === 1))
    t.match(harness.warnings.get(follower.id)?.at(-1), /^the state is corrupt, and kept until it can be replaced/)
    await comesToRest(t, harness)
    t.ok(follower.log!.base.state > base.state, 'the state is in another directory')
  }
})

t.test('a node starts from the copy of a corrupt block, serves, and writes the block anew', async t => {
  const harness = await underLoad(3, earlyCompaction)
  const { cluster, follower } = harness
  t.ok(follower.log!.base.index > 0)
  follower.crash('killed')
  // The first block holds the head.
  for (const { files } of follower.disk.states.values()) {
    for (const [name, file] of files) if (name.endsWith('.table')) file.flipBit(below => Math.min(40, below - 1))
  }
  follower.start()
  t.ok(await cluster.runAsync(10_000, () => follower.node !== null))
  t.notOk(follower.node!.raft.status.awaitsSnapshot, 'its state is in use')
  const repaired = 'the state has been repaired'
  t.ok(await cluster.runAsync(10_000, () => harness.warnings.get(follower.id)?.at(-1) === repaired))
  t.match(harness.warnings.get(follower.id)?.at(-2), /^the state is corrupt, and is repaired .* the block at byte 0/)
  t.equal(follower.snapshots, 0)
  await comesToRest(t, harness)
})

t.test('a node with a corrupt state and a complete log rebuilds the state from its log', async t => {
  const harness = await underLoad(4)
  const { cluster, follower } = harness
  follower.crash('killed')
  corruptionHead(follower)
  follower.start()
  t.ok(await cluster.runAsync(10_000, () => follower.node !== null))
  await comesToRest(t, harness)
  t.equal(follower.log!.base.index, 0, 'the log is complete')
  t.ok(follower.log!.base.state > 1, 'the state is in another directory')
})

t.test('corruption that is detected only by a read is repaired as well', async t => {
  let found = 0
  for (let seed = 10; seed < 13; seed++) {
    const harness = await underLoad(seed, earlyCompaction)
    const { cluster, follower } = harness
    follower.crash('killed')
    // Corrupts every row except those that are read at opening.
    for (const state of follower.disk.states.values()) {
      alterRows(state, (key, value) => (isReadAtOpen(key) ? null : withFlippedBit(value)))
    }
    follower.start()
    await cluster.runAsync(5000, () => follower.snapshots > 0)
    await comesToRest(t, harness)
    found += follower.snapshots
  }
  t.ok(found > 0, `${found} snapshots`)
})

t.test('a leader with a corrupt state transfers leadership to an intact node', async t => {
  const harness = await underLoad(21, earlyCompaction)
  const { cluster } = harness
  const leader = cluster.leader!
  const { term } = leader.node!.raft.status
  leader.crash('killed')
  corruptionHead(leader)
  leader.start()
  t.ok(await cluster.runAsync(10_000, () => leader.snapshots === 1))
  t.ok(cluster.leader !== leader && cluster.leader!.node!.raft.status.term > term)
  await comesToRest(t, harness)
})

/** Rows that are read when a state is opened: the head and the flush records. */
function isReadAtOpen(key: Buffer): boolean {
  return isHead(key) || key[2] === 4
}

function isHead(key: Buffer): boolean {
  return key[2] === 0
}

function corruptionHead({ disk }: SimNode): void {
  let corrupt = 0
  for (const state of disk.states.values()) {
    corrupt += alterRows(state, (key, value) => (isHead(key) ? withFlippedBit(value) : null))
  }
  t.equal(corrupt, 1, 'one head was corrupt')
}
