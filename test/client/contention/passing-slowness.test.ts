// The rule: below the capacity, a slowness that passes makes no backlog shed a call.
import { deepEqual } from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import type { Client } from '../../../lib/client/client.ts'
import { reportCases } from '../../tools/runner/property-cases.ts'
import { Crowd, isRefusal, raise } from './crowd.ts'

const timeout = 1_000
/** A turn takes about 20 ms with its round trips, so the capacity is 50 calls a second. */
const workMs = 15
const episodeMs = 4 * timeout

type Call = (db: Client, work: () => Promise<void>) => Promise<unknown>
const resources: Record<string, Call> = {
  'a lock': (db, work) => db.withLock('sale', work, { wait: timeout }),
  'a key': (db, work) => db.transact(tx => raise(tx, 'sold').then(work), { timeout })
}

/** A slow spell, a fault of the leader, or both together. */
const episodeArbitrary = fc.record({
  spellMs: fc.constantFrom(0, 1_100, 1_200, 1_300),
  slowWorkMs: fc.integer({ min: 150, max: 450 }),
  fault: fc.constantFrom('none', 'pause', 'failover'),
  faultMs: fc.integer({ min: 100, max: 2_000 })
})
const caseArbitrary = fc.record({
  seed: fc.integer({ min: 1, max: 1_000_000 }),
  clients: fc.constantFrom(1, 3),
  perSecond: fc.integer({ min: 10, max: 30 }),
  episodes: fc.array(episodeArbitrary, { minLength: 1, maxLength: 3 })
})

for (const [name, call] of Object.entries(resources)) {
  t.test(`${name} sheds no call after slow spells, pauses and failovers`, async t => {
    const numRuns = Number(process.env['FC_RUNS'] ?? 4)
    const property = fc.asyncProperty(caseArbitrary, async ({ seed, clients, perSecond, episodes }) => {
      const crowd = await Crowd.start({ delayMsMin: 1, delayMsMax: 1 }, { seed, nodes: 3 })
      const { sim } = crowd
      for (const { spellMs, slowWorkMs, fault, faultMs } of episodes) {
        const spellEndsAt = sim.now + spellMs
        const work = () => crowd.sleep(Math.max(workMs, Math.min(slowWorkMs, spellEndsAt - sim.now)))
        void crowd.sleep(200).then(async () => {
          const leader = sim.cluster.leader!
          if (fault === 'pause') for (const node of sim.cluster.nodes) node.stall(faultMs)
          if (fault !== 'failover') return
          leader.crash('power')
          await crowd.sleep(faultMs)
          leader.start()
        })
        const visits = await crowd.visitors(perSecond / 1_000, episodeMs, (_, id) => call(crowd.db(id % clients), work))
        deepEqual(
          visits.filter(({ error }) => error && isRefusal(error)),
          [],
          'no call is shed'
        )
        // A call of this burst rejects if the resource has not recovered.
        await crowd.rate(15, 15, db => call(db, work))
      }
    })
    await fc.assert(property, { numRuns, seed: 1, endOnFailure: true })
    t.pass()
    reportCases(t, numRuns)
  })
}
