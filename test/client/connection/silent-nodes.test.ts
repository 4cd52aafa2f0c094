// A client whose two nodes fall silent together asks a third one for the leader.
import { t } from 'tap'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { DistantClient, type Placement } from '../../helpers/client/distant-client.ts'

/** A client with connections to the first two nodes, which has just written. */
async function writer(nodes: number, more: Partial<Placement> = {}): Promise<DistantClient> {
  const rig = new DistantClient({ roundTripsMs: Array.from({ length: nodes }, () => 80), ...more })
  rig.time.run(2_000 + 130 * (more.seed ?? 0))
  await rig.settled(rig.db.put('key', 'value'))
  return rig
}

function silence(rig: DistantClient, count: number): void {
  for (const [at, node] of rig.cluster.nodes.entries()) node.mute = at < count
}

for (const [nodes, lost, msMax] of [
  [5, 2, 1_750],
  [7, 3, 2_250]
] as const) {
  void t.test(`after ${lost} of ${nodes} nodes are lost, a put reaches the next leader within ${msMax} ms`, async t => {
    for (let seed = 1; seed <= 12; seed++) {
      const rig = await writer(nodes, { seed })
      const lostAt = rig.time.now
      silence(rig, lost)
      rig.cluster.elect('n5')
      await rig.settled(rig.db.put('key', 'value'))
      t.ok(rig.time.now - lostAt <= msMax, `${rig.time.now - lostAt} ms`)
    }
  })
}

void t.test('an idle client finds the next leader too, and checks that the store was not rolled back', async t => {
  const rig = await writer(5)
  silence(rig, 2)
  rig.cluster.elect('n5')
  rig.time.run(2_500)
  t.equal(rig.node('n5').kinds(clientFrameKind.read).length, 1)
})

void t.test('the client dials nobody while one node answers, or if no majority is left', async t => {
  for (const [nodes, lost] of [
    [5, 1],
    [3, 2]
  ] as const) {
    const rig = await writer(nodes)
    silence(rig, lost)
    void rig.db.put('key', 'value')
    t.equal(await rig.dialsDuring(() => rig.time.run(2_500)), 0)
  }
})

void t.test('a client keeps its connections through a stall of all nodes', async t => {
  const rig = await writer(5)
  silence(rig, 5)
  t.equal(await rig.dialsDuring(() => rig.time.run(2_000)), 1)
  silence(rig, 0)
  rig.time.run(500)
  t.strictSame(rig.connected, [0, 1])
})

void t.test('an embedded client keeps the connection to its own node', async t => {
  const rig = await writer(5, { access: 'embedded' })
  silence(rig, 2)
  rig.time.run(2_400)
  t.strictSame([rig.node('n2').linksAccepted, rig.node('n2').links.size], [1, 1])
})

void t.test('very distant nodes do not count as silent', async t => {
  const rig = await writer(5, { roundTripsMs: [700, 700, 700, 700, 700] })
  t.equal(await rig.dialsDuring(() => rig.time.run(30_000)), 0)
})

void t.test('a client that only watches sends no more pings than an idle one', async t => {
  const [idle, watching] = [await writer(5), await writer(5)]
  watching.node('n1').intercept = frame => frame[4] === clientFrameKind.watch
  void watching.db.watch({ key: 'key' }).next()
  for (const { time } of [idle, watching]) time.run(30_000)
  t.strictSame(watching.received(clientFrameKind.ping), idle.received(clientFrameKind.ping))
})
