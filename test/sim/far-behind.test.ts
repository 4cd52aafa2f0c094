// A member that is far behind gets the state with the recent history, unless the log is cheaper or safer.
import { type Test, t } from 'tap'
import { toHex } from '../../lib/base/bytes.ts'
import type { Done } from '../../lib/base/env.ts'
import { nodeLimits } from '../../lib/node/limits.ts'
import { SimCluster } from '../../lib/sim/cluster.ts'
import { keyValueMachines } from '../../lib/sim/node/machines.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import type { ChangesPage } from '../../lib/state/kv/history/changes.ts'
import type { KvMachine } from '../../lib/state/kv/kv-machine.ts'
import { comesToRest, fill, hasConverged, type LoadedCluster, underLoad } from '../helpers/sim/cluster-under-load.ts'
import { Scenario } from '../helpers/sim/scenario.ts'

const shortRecentLog = { recentLogRecords: 100 }

/** All changes after the revision as this node replays them, with the entries that they have replaced. */
async function changesAt(cluster: SimCluster, node: SimNode, after: number, upTo: number): Promise<string[]> {
  const cursor = (node.replicated!.inner as KvMachine).changes({
    after,
    upTo,
    wants: () => true,
    previous: true,
    previousBytesMax: 1e9
  })
  const lines: string[] = []
  const show = (_: string, value: unknown): unknown => (value instanceof Uint8Array ? toHex(value) : value)
  let ended: Error | 'whole' | null = null
  const take: Done<ChangesPage> = (error, { each, last }) => {
    for (const { revision, cause, changes } of each) {
      for (const { previous, value, ...change } of changes) {
        const before = previous && [previous.modRevision, previous.version, previous.leaseId, toHex(previous.value)]
        lines.push(JSON.stringify([revision, cause, change, value && toHex(value), before], show))
      }
    }
    if (error !== null || last) ended = error ?? 'whole'
    else cursor.next(10_000, take)
  }
  cluster.world.after(0, node.processRun, () => cursor.next(10_000, take))
  await cluster.runAsync(10_000, () => ended !== null)
  return ended === 'whole' ? lines : [`${node.id}: ${String(ended)}`]
}

/** The follower misses five seconds of calls, which then end. */
async function leftBehind(seed: number, limits = shortRecentLog): Promise<LoadedCluster> {
  const harness = await underLoad(seed, limits)
  harness.follower.crash('killed')
  await harness.cluster.runAsync(5_000)
  harness.workload.stop()
  await harness.cluster.runAsync(500)
  return harness
}

async function returns(t: Test, harness: LoadedCluster): Promise<void> {
  harness.follower.start()
  t.ok(await harness.cluster.runAsync(30_000, () => hasConverged(harness)), 'it catches up')
}

async function hasSameHistory(t: Test, cluster: SimCluster, node: SimNode, witness: SimNode): Promise<void> {
  const [compactedRevision, revision] = [node.machine!.compactedRevision(), node.machine!.revision()]
  const expected = await changesAt(cluster, witness, compactedRevision, revision)
  t.ok(compactedRevision > 1 && expected.length > 20, `${expected.length} changes after ${compactedRevision}`)
  t.same(await changesAt(cluster, node, compactedRevision, revision), expected)
}

t.test('it gets the state, and the same recent history as the others have, also after a restart', async t => {
  for (const seed of [1, 2]) {
    const harness = await leftBehind(seed)
    const { cluster, follower } = harness
    const leader = cluster.leader!
    const sentBefore = leader.node!.counters.appendBytesSent
    await returns(t, harness)
    t.equal(follower.snapshots, 1)
    t.equal(leader.log!.base.index, 0, 'although the log has all entries')
    t.ok(leader.node!.counters.appendBytesSent - sentBefore < leader.log!.bytes / 10)
    t.ok(follower.log!.tail.index - follower.log!.base.index > 80)
    await hasSameHistory(t, cluster, follower, leader)
    follower.crash('power')
    await returns(t, harness)
    await hasSameHistory(t, cluster, follower, leader)
    t.same(harness.warnings.get(follower.id)?.filter(line => /corrupt|snapshot/.test(line)) ?? [], [])
    await comesToRest(t, harness)
  }
})

t.test('the history is passed on by a leader that has itself come with a snapshot', async t => {
  const harness = await underLoad(4, shortRecentLog, 5)
  const { cluster } = harness
  const witness = cluster.leader!
  const [first, second] = cluster.nodes.filter(node => node !== witness) as [SimNode, SimNode]
  for (const node of [first, second]) node.crash('killed')
  await cluster.runAsync(4_000)
  harness.workload.stop()
  first.start()
  t.ok(await cluster.runAsync(10_000, () => first.snapshots === 1 && first.node?.applied === witness.node!.applied))
  await cluster.runAsync(500)
  witness.node!.transferLeadership(first.key)
  t.ok(await cluster.runAsync(5_000, () => cluster.leader === first))
  await returns(t, { ...harness, follower: second })
  t.equal(second.snapshots, 1)
  await hasSameHistory(t, cluster, second, witness)
})

t.test('the recent history is shortened if the values that it has replaced are too large', async t => {
  const harness = await underLoad(5, { recentLogRecords: 100, recentLogBytes: 30_000 })
  const { cluster, follower } = harness
  follower.crash('killed')
  await cluster.runAsync(3_000)
  harness.workload.stop()
  for (let round = 0; round < 3; round++) await fill(cluster, 40, 10_000)
  for (let keys = 1; keys <= 40; keys++) await fill(cluster, keys, 1)
  const leader = cluster.leader!
  await returns(t, harness)
  t.equal(follower.snapshots, 1)
  t.ok(leader.node!.counters.snapshotBytesSent < 150_000)
  await hasSameHistory(t, cluster, follower, leader)
})

t.test('it gets the log', async t => {
  const getsLog = async (t: Test, harness: LoadedCluster): Promise<void> => {
    await returns(t, harness)
    t.equal(harness.follower.snapshots, 0)
    t.equal(harness.follower.log!.base.index, 0)
  }

  t.test('if that is not much longer than the recent log', async t => getsLog(t, await leftBehind(6, nodeLimits)))

  t.test('if the state is as large', async t => {
    const harness = await leftBehind(7)
    await fill(harness.cluster, 100, 50_000)
    await getsLog(t, harness)
  })

  t.test('if it has more history than it lacks', async t => {
    const harness = await underLoad(8, { recentLogRecords: 5 })
    await harness.cluster.runAsync(2_000)
    harness.follower.crash('killed')
    await harness.cluster.runAsync(2_000)
    harness.workload.stop()
    await getsLog(t, harness)
  })

  t.test('if the snapshot does not arrive', async t => {
    const harness = await leftBehind(9)
    harness.cluster.messages.hold = ({ message }) => message.kind === 'snapshot'
    await getsLog(t, harness)
    t.ok(harness.cluster.leader!.node!.counters.snapshotBytesSent > 0, 'after an attempt')
  })
})

t.test('it waits for the continuous backup, and gets the log if that stays behind', async t => {
  for (const recovers of [true, false]) {
    const cluster = new SimCluster({ seed: 10, nodes: 3, machine: keyValueMachines })
    let backedUpTo = 0
    const runParts = () => ({ backedUpTo: () => backedUpTo })
    for (const node of cluster.nodes) {
      node.crash('killed')
      Object.assign(node.limits, { recentLogRecords: 5 })
      Object.assign(node.parts, { backup: () => ({ ephemeral: null, runParts, halt: () => {}, stop: async () => {} }) })
      node.start()
    }
    await cluster.runAsync(5_000, () => cluster.leader !== null)
    const follower = cluster.nodes.find(node => node !== cluster.leader)!
    follower.crash('killed')
    for (let writes = 0; writes < 40; writes++) await fill(cluster, 1, 1)
    const { applied } = cluster.leader!.node!
    follower.start()
    await cluster.runAsync(3_000)
    t.equal(cluster.leader!.node!.counters.snapshotBytesSent, 0)
    if (recovers) backedUpTo = applied
    t.ok(await cluster.runAsync(15_000, () => (follower.node?.applied ?? 0) >= applied))
    t.equal(follower.snapshots, recovers ? 1 : 0)
  }
})

t.test('only the last minutes come along, but a tenth of the records however old they are', async t => {
  for (const [recentLogMs, expected] of [
    [5_500, 6],
    [1, 4]
  ] as const) {
    const scenario = new Scenario({ seed: 12, nodes: 3 })
    for (const { limits } of scenario.cluster.nodes)
      Object.assign(limits, { recentLogRecords: 40, recentLogMs, hashAfterMs: 1e9 })
    const leader = await scenario.elect()
    const [absent] = scenario.others(leader) as [SimNode]
    absent.crash('killed')
    for (let writes = 0; writes < 80; writes++) {
      if (writes > 70) await scenario.pass(1_000)
      await scenario.write(leader)
    }
    absent.start()
    await scenario.awaitConvergence()
    t.equal(absent.log!.tail.index - absent.log!.base.index, expected)
  }
})

t.test("the same holds for an application's machine", async t => {
  const scenario = new Scenario({ seed: 11, nodes: 3 })
  for (const { limits } of scenario.cluster.nodes) limits.recentLogRecords = 10
  const leader = await scenario.elect()
  const [absent] = scenario.others(leader) as [SimNode]
  absent.crash('killed')
  for (let writes = 0; writes < 60; writes++) await scenario.write(leader)
  absent.start()
  await scenario.awaitConvergence()
  t.equal(absent.snapshots, 1)
  t.equal(absent.log!.tail.index - absent.log!.base.index, 10)
  t.equal((await scenario.read(absent)).length, 60)
})
