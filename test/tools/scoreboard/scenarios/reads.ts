// Reads beside other reads, and the choice of the node that answers a stale read or a session read.
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { cost, duration, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { farMs, nearMs } from '../testbed/regions.ts'
import { onStore, type Testbed } from '../testbed/testbed.ts'
import { bulk } from './bulk.ts'
import { staleBesideImport } from './staleness.ts'

export const reads: Scenarios = {
  ...bulk,
  'beside-other-reads': onStore({ roundTripMs: farMs }, async testbed => {
    const [db, other] = await Promise.all([testbed.connect(), testbed.connect()])
    const gets = new Load(testbed).callers(1, () => db.get('key'))
    await new Load(testbed).arrivals(20, 3_000, () => other.get('other'))
    return {
      'median get, round trips': cost(gets.waitMs(0.5) / farMs, 1),
      'longest get, round trips': cost(gets.waitMs(1) / farMs, 1)
    }
  }),
  leases: onStore({ roundTripMs: farMs, leaseReads: true }, async testbed => {
    const db = await testbed.connect()
    const gets = new Load(testbed).callers(1, () => db.get('other'))
    const leased = await new Load(testbed).arrivals(20, 3_000, () => db.get('key', { consistency: 'lease' }))
    return {
      'median get, round trips': cost(gets.waitMs(0.5) / farMs, 1),
      'share of lease reads that wait': cost(shareAbove(leased, 10), 0)
    }
  }),
  '64-callers-near': manyCallers(nearMs),
  '64-callers-far': manyCallers(farMs),
  'stale-beside-import': staleBesideImport('B'),
  '20-learners': manyLearners(20),
  'near-node-stale': nearNode('stale'),
  'near-node-session': nearNode('session'),
  'near-node-hangs': nearNode('stale', async node => node.stall(600_000)),
  'near-node-restarts': nearNode('stale', async (node, testbed) => {
    node.crash('killed')
    await testbed.sleep(2_000)
    node.start()
    await testbed.sleep(4_000)
  })
}

function shareAbove({ served }: Load, ms: number): number {
  return served.filter(({ waitMs }) => waitMs > ms).length / served.length
}

function manyCallers(roundTripMs: number): Scenario {
  return onStore({ roundTripMs }, async testbed => {
    const clients = await concurrently(4, () => testbed.connect())
    const { messages } = testbed.regions
    const before = messages.peer
    const gets = new Load(testbed).callers(64, at => clients[at % 4]!.get('key'), Math.floor(roundTripMs / 3))
    await gets.stop(10 * (roundTripMs + nearMs))
    return {
      'median get, ms': duration(gets.waitMs(0.5), roundTripMs + nearMs),
      'peer messages for 100 gets': cost((100 * (messages.peer - before)) / gets.served.length)
    }
  })
}

/** Three distant voters have learners. These serve stale reads, because an unused learner gets few messages. */
function manyLearners(count: number): Scenario {
  return onStore({}, async testbed => {
    const { regions } = testbed
    const db = await testbed.connect()
    const learners = await testbed.addLearners('BC'.repeat(count / 2))
    testbed.change({ roundTripMs: farMs })
    const staleRead = { consistency: 'local', leastIndex: 0, timeoutMs: 0, until: null } as const
    new Load(testbed).callers(learners.length, async at => learners[at]!.node!.read(staleRead, () => {}), 250)
    const gets = new Load(testbed).callers(64, () => db.get('key'), farMs / 3)
    const messagesPerSecond = async (): Promise<number> => {
      await testbed.sleep(farMs)
      const before = regions.messages.peer
      await testbed.sleep(500)
      return 2 * (regions.messages.peer - before)
    }
    const withoutPuts = await messagesPerSecond()
    void new Load(testbed).arrivals(30, 1_000, () => db.put('other', 'value'))
    return {
      'peer messages a second': cost(withoutPuts),
      'peer messages a second beside puts': cost(await messagesPerSecond()),
      'median get, ms': duration(gets.waitMs(0.5), farMs + nearMs)
    }
  })
}

/** The client is given only the address of the follower in its own region. It has been reading for a while. */
function nearNode(
  consistency: 'stale' | 'session',
  fault?: (node: SimNode, testbed: Testbed) => Promise<void>
): Scenario {
  return onStore({ roundTripMs: farMs }, async testbed => {
    const node = testbed.nodeIn('B')
    const db = await testbed.connect('B', [node.parts.address])
    const get = () => db.get('key', { consistency })
    await db.put('key', 'value')
    new Load(testbed).callers(1, get, 200)
    await testbed.sleep(1_000)
    await fault?.(node, testbed)
    const gets = await new Load(testbed).arrivals(30, 2_000, get)
    return {
      'share of reads that leave the region': cost(shareAbove(gets, farMs / 2), fault === undefined ? 0 : undefined),
      'longest read, ms': duration(gets.waitMs(1)),
      failures: incidents(gets.errors.length, 0)
    }
  })
}
