// The pauses after the loss of a leader or a region, and what a false alarm costs.
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { duration, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { farMs, nearMs } from '../testbed/regions.ts'
import { type Layout, onStore, type Testbed } from '../testbed/testbed.ts'

const far = { roundTripMs: farMs }
const kill = (leader: SimNode): void => leader.crash('killed')

export const failovers: Scenarios = {
  'kill-near': lostLeader({}, kill),
  'kill-far': lostLeader(far, kill),
  'five-nodes-near': lostLeader({ nodes: 'AABBC' }, kill),
  'five-nodes-far': lostLeader({ ...far, nodes: 'AABBC' }, kill),
  'leases-far': lostLeader({ ...far, leaseReads: true }, kill),
  'freeze-near': lostLeader({}, leader => leader.stall(600_000)),
  'power-far': lostLeader(far, leader => leader.crash('power')),
  'stop-far': lostLeader(far, leader => void leader.stop()),
  'deaf-follower-far': lostLeader({ ...far, nodes: 'ABCDE' }, (leader, testbed) => {
    testbed.cluster.links.cut(
      Array.from('CDE', region => testbed.nodeIn(region).host),
      [testbed.nodeIn('B').host]
    )
    kill(leader)
  }),
  'region-near': lostRegion(nearMs),
  'region-at-80-ms': lostRegion(80),
  'all-nodes-stall': onStore({ nodes: 'AAAAA' }, async testbed => {
    await concurrently(10, () => testbed.sleep(testbed.random.below(1_500)).then(() => testbed.connect()))
    const { term, regions } = testbed
    const before = regions.messages.client
    for (const node of testbed.cluster.nodes) node.stall(2_000)
    await testbed.sleep(5_000)
    return {
      elections: incidents(testbed.term - term, 0),
      'messages of 10 idle clients': incidents(regions.messages.client - before)
    }
  })
}

/** At best, the others notice the loss after half a round trip, and need one each for the pre-vote and the vote. */
function lostLeader(layout: Layout, fault: (leader: SimNode, testbed: Testbed) => void): Scenario {
  return onStore(layout, async testbed => {
    const db = await testbed.connect('C')
    await db.put('key', 'value')
    await testbed.sleep(500)
    const { leader, term, cluster } = testbed
    fault(leader, testbed)
    const [electionMs, putMs] = await Promise.all([
      testbed.until(() => (cluster.leader ?? leader) !== leader),
      testbed.timed(() => db.put('key', 'value', { timeout: '1m' }))
    ])
    return {
      'election, ms': duration(electionMs, fault === kill ? 2.5 * (layout.roundTripMs ?? nearMs) : undefined),
      'split votes': incidents(testbed.term - term - 1, 0),
      'put, ms': duration(putMs)
    }
  })
}

/** The leader and another of five nodes are cut off, while 20 clients in the other regions hold locks and write. */
function lostRegion(roundTripMs: number): Scenario {
  return onStore({ nodes: 'AABBC', roundTripMs }, async testbed => {
    const clients = await concurrently(20, at => testbed.connect('BC'[at % 2]))
    const locks = await concurrently(20, async at => {
      await testbed.sleep(testbed.random.below(1_700))
      return clients[at]!.lock(`lock/${at}`, { ttl: '5s' })
    })
    testbed.regions.isolate('A')
    const puts = new Load(testbed)
    await Promise.all(clients.map(db => puts.make(() => db.put('key', 'value'))))
    await testbed.sleep(3_000)
    return {
      'median put, ms': duration(puts.waitMs(0.5)),
      'longest put, ms': duration(puts.waitMs(1)),
      'lost locks': incidents(locks.filter(({ signal }) => signal.aborted).length, 0),
      ...puts.failures
    }
  })
}
