// A leader proposes its own records on time, also if reads cause all of its turns and keep postponing its timer.
import { type Test, t } from 'tap'
import type { Client } from '../../lib/client/kv-client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { defineMachine, table } from '../../lib/machine/machine.ts'
import { MachineRelease } from '../../lib/machine/run/release.ts'
import { nodeLimits } from '../../lib/node/limits.ts'
import { unrecordedMsMin } from '../../lib/node/requests/lease-expiry.ts'
import { concurrently } from '../tools/scoreboard/testbed/load.ts'
import { onStore, onTestbed, type Testbed } from '../tools/scoreboard/testbed/testbed.ts'

/** Enough for a turn, a sync and a round trip, and far less than `sweepMs`. */
const commitMs = 8

/** Gives the leader two reads in each millisecond, until the scenario ends. */
function keepReading(testbed: Testbed): void {
  const { leader } = testbed
  const { world } = testbed.cluster
  const read = (): void => {
    leader.node?.read({ consistency: 'linearizable', leastIndex: 0, timeoutMs: 0, until: null }, () => {})
    world.after(0.5, leader.processRun, read)
  }
  world.after(0, leader.processRun, read)
}

/** Resolves with the time until the condition holds, accurate to a millisecond. */
async function msUntil(testbed: Testbed, condition: () => boolean): Promise<number> {
  const begunAt = testbed.now
  while (!condition() && testbed.now < begunAt + 3_000) await testbed.sleep(1)
  return testbed.now - begunAt
}

function testStore(name: string, nodes: string, check: (t: Test, testbed: Testbed, db: Client) => Promise<void>): void {
  void t.test(`${name} (${nodes.length} nodes)`, async t => {
    await onStore({ nodes }, async testbed => {
      await check(t, testbed, await testbed.connect())
      return {}
    })(1)
  })
}

for (const nodes of ['A', 'AAA']) {
  for (const hasReads of [false, true]) {
    testStore(
      `leases expire on time ${hasReads ? 'under reads' : 'on an idle leader'}`,
      nodes,
      async (t, testbed, db) => {
        if (hasReads) keepReading(testbed)
        const { counters } = testbed.leader.node!
        // These end at different moments between two of the leader's regular reviews.
        for (const ttl of [1_000, 1_015, 1_030]) {
          await db.put('key', 'value', { ttl })
          const before = counters.expiries
          const ms = await msUntil(testbed, () => counters.expiries > before)
          t.ok(Math.abs(ms - ttl) <= commitMs, `${ms} ms for a ttl of ${ttl} ms`)
          await testbed.sleep(commitMs)
          t.equal(await db.get('key'), null)
        }
      }
    )
  }
}

testStore('the time of a running lease is recorded under reads', 'A', async (t, testbed, db) => {
  keepReading(testbed)
  await db.put('key', 'value', { ttl: 5_000 })
  const node = testbed.leader.node!
  for (let record = 0; record < 3; record++) {
    const before = node.applied
    const ms = await msUntil(testbed, () => node.applied > before)
    t.ok(ms <= unrecordedMsMin + nodeLimits.sweepMs + commitMs, `after ${ms} ms`)
  }
})

testStore('the states are compared under reads', 'AAA', async (t, testbed, db) => {
  const { counters, limits } = testbed.leader.node!
  keepReading(testbed)
  await db.put('key', 'value')
  Object.assign(limits, { hashRecords: 1 })
  const before = counters.hashRecords
  const ms = await msUntil(testbed, () => counters.hashRecords > before)
  t.ok(ms <= nodeLimits.sweepMs + commitMs, `after ${ms} ms`)
})

void t.test('reads delay neither the rise of the machine version nor the steps of an index build', async t => {
  const buildMs = async (hasReads: boolean): Promise<number> => {
    let ms = 0
    await onStore({ nodes: 'AAA' }, async testbed => {
      const db = await testbed.connect()
      await concurrently(3_000, at => db.put(`users/${at}`, JSON.stringify({ age: at })))
      if (hasReads) keepReading(testbed)
      ms = await testbed.timed(() => createCollection(db, 'users/', 'json', { indexes: { age: ['age'] } }).ready())
      return {}
    })(1)
    return ms
  }
  const [idle, busy] = [await buildMs(false), await buildMs(true)]
  t.ok(busy <= idle + nodeLimits.sweepMs + commitMs, `${busy} ms beside ${idle} ms`)
})

void t.test('the time is recorded under reads as soon as a voter stops', async t => {
  await onTestbed({ nodes: 'AAA' }, async testbed => {
    await testbed.start(new MachineRelease(defineMachine({ state: { rows: table<number>() }, commands: {} })))
    keepReading(testbed)
    const { leader } = testbed
    const { status } = leader.node!.raft
    await testbed.sleep(100)
    const before = status.last.index
    const follower = testbed.cluster.nodes.find(node => node !== leader)!
    const { self } = follower.node!.raft.status
    void follower.stop()
    await msUntil(testbed, () => status.memberHealth(testbed.now).isStopping(self))
    t.equal(status.last.index, before + 1)
    return {}
  })(1)
})
