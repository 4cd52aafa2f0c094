// Stale and session reads go to a near node, and the search for one costs few pings and dials.
import { t } from 'tap'
import { clientFrameKind, writePong } from '../../../lib/protocol/client.ts'
import { DistantClient, type Placement } from '../../helpers/client/distant-client.ts'

const { ping } = clientFrameKind

/** A client that has been reading for a while. */
async function reader(roundTripsMs: number[], more: Partial<Placement> = {}): Promise<DistantClient> {
  const rig = new DistantClient({ roundTripsMs, ...more })
  await rig.read(4_000, 200)
  return rig
}

void t.test('a node gets all reads if it is more than 10 ms nearer, and else half of them', async t => {
  t.strictSame(await (await reader([40, 28])).read(1_000), [0, 10])
  t.strictSame(await (await reader([28, 40])).read(1_000), [10, 0])
  t.strictSame(await (await reader([40, 30])).read(1_000), [5, 5])
})

void t.test('in a near cluster, reads cause neither pings nor dials, even after slow logins', async t => {
  const rig = await reader([2, 10, 2, 2, 2], { loginMs: 300 })
  t.strictSame(await rig.read(2_000), [10, 10, 0, 0, 0])
  t.strictSame(rig.received(ping), [0, 0, 0, 0, 0])
  t.equal(rig.dials, 2)
})

void t.test('a near node gets a ping about every 50 ms, a far one in every sixth round trip', async t => {
  const rig = await reader([100, 2, 2])
  await rig.read(1_200, 10)
  t.strictSame(rig.received(ping), [2, 20, 0])
  t.equal(rig.dials, 2, 'one near node is enough')
})

void t.test('a near node is not preferred while it is slow, or knows no leader', async t => {
  const rig = await reader([150, 2])
  rig.roundTripsMs[1] = 160
  await rig.read(200)
  t.strictSame(await rig.read(1_000), [5, 5])
  rig.roundTripsMs[1] = 2
  await rig.read(200)
  t.strictSame(await rig.read(1_000), [0, 10])
  rig.node('n2').leaderBelief = null
  rig.node('n2').sendWelcome()
  rig.time.run(10)
  t.strictSame(await rig.read(1_000), [5, 5])
})

void t.test('a near node that hangs is no longer preferred after the round trip of the far one', async t => {
  const rig = await reader([150, 2])
  rig.node('n2').mute = true
  rig.parts.env.after(1_000, () => (rig.node('n2').mute = false))
  t.strictSame(await rig.read(1_000), [4, 6])
})

void t.test('a pong that answers no ping does not make a far node seem near', async t => {
  const rig = await reader([150, 150])
  for (const { link } of rig.node('n2').links) link.send(writePong(0, 0))
  t.strictSame(await rig.read(1_000), [5, 5])
})

void t.test('the client keeps its near node when the leader changes', async t => {
  const rig = await reader([150, 2, 150])
  rig.cluster.elect('n3')
  t.strictSame(await rig.read(2_000), [0, 20, 0])
  t.strictSame([rig.connected, rig.dials], [[1, 2], 3])
})

void t.test('the client finds the nearest node, although a login takes longer than any round trip', async t => {
  const rig = await reader([150, 150, 80, 150, 30, 2, 150], { loginMs: 400 })
  t.strictSame(await rig.read(1_000), [0, 0, 0, 0, 0, 10, 0])
  t.strictSame(rig.connected, [0, 5])
})

void t.test('among equally far nodes, the client probes each other one once in ten minutes', async t => {
  const rig = new DistantClient({ roundTripsMs: [150, 150, 150, 150, 150] })
  await rig.read(1_000)
  t.equal(rig.dials, 2, 'not in its first second')
  rig.time.run(1_000)
  t.equal(await rig.dialsDuring(() => rig.read(100, 10)), 1, 'not all together')
  t.equal(await rig.dialsDuring(() => rig.read(590_000, 10_000)), 2)
  t.equal(await rig.dialsDuring(() => rig.read(100_000, 10_000)), 3)
  t.strictSame(rig.connected, [0, 1])
})

void t.test('the client returns to a near node that is slow at first after its restart', async t => {
  const rig = await reader([150, 2, 150])
  rig.stop(1)
  await rig.read(1_000)
  rig.roundTripsMs[1] = 200
  rig.stopped.clear()
  await rig.read(1_500)
  rig.roundTripsMs[1] = 2
  await rig.read(2_000)
  t.strictSame(await rig.read(1_000), [0, 10, 0])
})

void t.test('in a long outage, the near node is dialled once a minute', async t => {
  const rig = await reader([150, 2, 150])
  rig.stop(1)
  await rig.read(600_000, 5_000)
  t.equal(await rig.dialsDuring(() => rig.read(325_000, 5_000)), 5)
  rig.stopped.clear()
  await rig.read(65_000, 5_000)
  t.strictSame(await rig.read(1_000), [0, 10, 0])
})

void t.test('an address that has never served soon gets only one probe a minute', async t => {
  const rig = new DistantClient({ roundTripsMs: [150, 150, 2] })
  rig.stop(2)
  t.equal(await rig.dialsDuring(() => rig.read(100_000, 1_000)), 4)
})

void t.test('a probe that hangs does not delay the replacement of the standby', async t => {
  const rig = new DistantClient({ roundTripsMs: [150, 150, 150, 2] })
  rig.node('n4').mute = true
  await rig.read(3_000)
  rig.stop(1)
  rig.time.run(500)
  t.equal(rig.node('n3').links.size, 1)
})

void t.test('a pong before the welcome does not end a probe', async t => {
  const rig = new DistantClient({ roundTripsMs: [150, 150, 2] })
  rig.node('n3').intercept = (frame, { link }) => {
    if (frame[4] === clientFrameKind.hello) link.send(writePong(0, 0))
    return false
  }
  await rig.read(2_000)
  t.strictSame(rig.connected, [0, 2])
})
