// The leader's region is cut off. Clients elsewhere soon write again, and keep reading in their own region.
import { t } from 'tap'
import { concurrently, Load } from '../tools/scoreboard/testbed/load.ts'
import { onStore } from '../tools/scoreboard/testbed/testbed.ts'

const roundTripMs = 80

// With seven voters, the third node that a client tries may be lost too.
for (const [nodes, putMsMax] of [
  ['AABBC', 2_000],
  ['AAABBCC', 2_500]
] as const) {
  void t.test(`the clients of ${nodes.length} voters get over the loss of a region`, async t => {
    const scenario = onStore({ nodes, roundTripMs }, async testbed => {
      const { cluster, regions, leader } = testbed
      const neighbour = cluster.nodes.find(node => node !== leader && regions.regionOf.get(node.host) === 'A')!
      // All but the embedded client have both of their connections in the lost region.
      const clients = await concurrently(5, at =>
        at === 0 ? testbed.connect('b') : testbed.connect('BC'[at % 2], [neighbour.parts.address])
      )
      regions.isolate('A')
      const [electionMs, putMs] = await Promise.all([
        testbed.until(() => (cluster.leader ?? leader) !== leader),
        testbed.timed(() => Promise.all(clients.map(db => db.increment('count'))))
      ])
      t.ok(putMs <= Math.max(putMsMax, electionMs + 1_000), `the writes take ${putMs} ms`)
      t.equal((await clients[0]!.get('count'))?.value, '5')

      const reads = new Load(testbed).callers(5, at => clients[at]!.get('count', { consistency: 'session' }), 100)
      await reads.stop(5_000)
      t.ok(reads.waitMs(1, 4_500) < roundTripMs / 2, 'in the end, no read leaves its region')
      t.strictSame(reads.errors, [])
      return {}
    })
    await scenario(1)
  })
}
