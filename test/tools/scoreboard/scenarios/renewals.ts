// The renewals of leases beside bulk data on a thin link, and on a cluster that is slow itself.
import type { Client } from '../../../../lib/client/kv-client.ts'
import { cost, duration, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently } from '../testbed/load.ts'
import { onStore, type Testbed } from '../testbed/testbed.ts'
import { type Runtime, thinBytesPerMs, useThinLink } from '../testbed/thin-link.ts'

const large = 'x'.repeat(1_000_000)
const patient = { timeout: 40_000 }
const download = (db: Client): Promise<unknown> => db.get('large', patient)
const upload = (db: Client): Promise<unknown> => db.put('large', large, patient)

export const renewals: Scenarios = {
  'renewals-beside-download': besideBulk('AAA', 'node', download),
  'renewals-beside-upload': besideBulk('AAA', 'node', upload),
  'renewals-beside-download-one-node': besideBulk('A', 'node', download),
  'renewals-beside-upload-one-node': besideBulk('A', 'node', upload),
  'renewals-beside-download-browser': besideBulk('A', 'browser', download),
  'renewals-slow-disks': manyHolders('AAA', 100, testbed => testbed.change({ syncMs: 800 })),
  'renewals-slow-disk-one-node': manyHolders('A', 100, testbed => testbed.change({ syncMs: 1_500 })),
  'renewals-stalled-node': manyHolders('A', 100, testbed => testbed.leader.stall(1_800))
}

function besideBulk(nodes: string, runtime: Runtime, transfer: (db: Client) => Promise<unknown>): Scenario {
  return onStore({ nodes }, async testbed => {
    const db = await testbed.connect()
    await upload(db)
    const connections = useThinLink(testbed, db, runtime)
    const lock = await db.lock('report', { ttl: 5_000 })
    await testbed.sleep(testbed.random.below(2_000))
    const ms = await testbed.timed(() => Promise.allSettled([transfer(db)]))
    return {
      'lost locks': incidents(Number(lock.signal.aborted), 0),
      'transfer, ms': duration(ms, large.length / thinBytesPerMs),
      connections: incidents(connections.size, 2)
    }
  })
}

/** Each client holds a lease and a watch. Neither a copy nor a further connection would help it. */
export function manyHolders(nodes: string, count: number, slowDown: (testbed: Testbed) => void): Scenario {
  return onStore({ nodes }, async testbed => {
    const leases = await concurrently(count, async () => {
      await testbed.sleep(testbed.random.below(3_000))
      const db = await testbed.connect()
      db.watch({ key: 'config' })
      return await db.lease({ ttl: 10_000 })
    })
    const { links } = testbed.cluster.memoryNetwork
    const [linksBefore, messagesBefore] = [new Set(links), testbed.regions.messages.client]
    slowDown(testbed)
    await testbed.sleep(10_000)
    return {
      'lost leases': incidents(leases.filter(({ lost }) => lost.aborted).length, 0),
      'new connections': incidents([...links].filter(end => end.accepted && !linksBefore.has(end)).length, 0),
      'messages of a holder': cost((testbed.regions.messages.client - messagesBefore) / count)
    }
  })
}
