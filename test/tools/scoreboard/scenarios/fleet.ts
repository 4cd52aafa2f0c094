// Many clients that only hold a lease or a watch.
import type { Client } from '../../../../lib/client/kv-client.ts'
import { cost, duration, incidents, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { onStore, type Testbed } from '../testbed/testbed.ts'

const clients = 30
/** With the shortest ttl, few clients make many renewals, and have the least time to spare. */
const ttl = 1_000

export const fleet: Scenarios = {
  'fleet-of-leases': onStore({}, async testbed => {
    const members = await startFleet(testbed, async db => ({ db, lease: await db.lease({ ttl }) }))
    const blocks = await countBlocks(testbed)
    const { db, lease } = members[0]!
    const renewals = await new Load(testbed).callers(1, () => db.leases.renew(lease.id)).stop(100)
    const gets = await new Load(testbed).callers(1, () => db.get('key'), 10).stop(400)
    const puts = await new Load(testbed).callers(1, () => db.put('key', 'value'), 10).stop(400)
    return {
      'blocks a second': cost(blocks),
      'lost leases': incidents(members.filter(member => member.lease.lost.aborted).length, 0),
      'median renewal in a loop, ms': duration(renewals.waitMs(0.5)),
      'longest get of a holder, ms': duration(gets.waitMs(1)),
      'longest put of a holder, ms': duration(puts.waitMs(1))
    }
  }),
  // A client renews its longer lease early, together with the one that is due.
  'fleet-of-mixed-leases': onStore({}, async testbed => {
    await startFleet(testbed, db => Promise.all([db.lease({ ttl }), db.lease({ ttl: 1.8 * ttl })]))
    return { 'blocks a second': cost(await countBlocks(testbed)) }
  }),
  'fleet-of-touches': onStore({}, async testbed => {
    const members = await concurrently(8, () => testbed.connect())
    await concurrently(8, at => members[at]!.put(`session/${at}`, '', { ttl: '30m' }))
    const touches = await new Load(testbed).arrivals(100, 1_000, at => members[at % 8]!.touch(`session/${at % 8}`))
    return { 'median touch, ms': duration(touches.waitMs(0.5)) }
  }),
  'fleet-of-watches': onStore({}, async testbed => {
    await startFleet(testbed, db => db.watch({ key: 'config' }).ready())
    const env = testbed.leader.env!
    const after = env.after.bind(env)
    let timers = 0
    env.after = (...args) => (timers++, after(...args))
    await testbed.sleep(1_000)
    return { 'timers of the leader in a second': cost(timers) }
  })
}

async function countBlocks(testbed: Testbed): Promise<number> {
  const { counters } = testbed.leader.node!
  const before = counters.blocksCut
  await testbed.sleep(1_000)
  return counters.blocksCut - before
}

/** The clients begin one after another, within one period of renewal. */
function startFleet<Held>(testbed: Testbed, hold: (db: Client) => Promise<Held>): Promise<Held[]> {
  return concurrently(clients, async number => {
    await testbed.sleep((number * ttl) / 3 / clients)
    return hold(await testbed.connect())
  })
}
