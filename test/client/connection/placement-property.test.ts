// Wherever a client is and whatever its nodes have gone through, it ends up with the right connections, and then rests.

import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { toleranceMs } from '../../../lib/client/connection/round-trip.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { DistantClient, type Placement } from '../../helpers/client/distant-client.ts'
import { freshSeeds } from '../../helpers/seeds.ts'

interface Fault {
  readonly kind: 'restart' | 'hang' | 'hang of the connected nodes' | 'election'
  readonly node: number
  readonly seconds: number
}

const cases = fc.constantFrom(3, 5, 7).chain(count => {
  const node = fc.nat(count - 1)
  const placement = fc.record<Placement>({
    roundTripsMs: fc.array(fc.constantFrom(2, 6, 30, 80, 150, 156), { minLength: count, maxLength: count }),
    home: node,
    access: fc.constantFrom('direct', 'direct', 'embedded', 'balancer'),
    loginMs: fc.constantFrom(0, 400),
    seed: fc.nat()
  })
  const fault = fc.record<Fault>({
    kind: fc.constantFrom('restart', 'hang', 'hang of the connected nodes', 'election'),
    node,
    seconds: fc.integer({ min: 1, max: 8 })
  })
  return fc.tuple(placement, fc.array(fault, { maxLength: 6 }))
})

/** No call fails during a fault. */
async function suffer(rig: DistantClient, { kind, node, seconds }: Fault): Promise<void> {
  const { nodes } = rig.cluster
  if (kind === 'restart') rig.stop(node)
  else if (kind === 'election') rig.cluster.elect(nodes[node]!.id)
  else for (const at of kind === 'hang' ? [node] : rig.connected) nodes[at]!.mute = true
  rig.parts.env.after(1_000 * seconds, () => {
    rig.stopped.clear()
    for (const each of nodes) each.mute = false
  })
  const write = rig.db.increment('faults')
  await rig.read(1_000 * seconds, 500)
  await rig.settled(write)
  rig.time.run(500)
}

async function checkRoutes(rig: DistantClient, { access, home, roundTripsMs }: Placement): Promise<void> {
  const used = (await rig.read(2_000, 500)).flatMap((reads, at) => (reads > 0 ? at : []))
  if (access === 'embedded') assert.deepEqual(used, [home])
  else for (const at of used) assert.ok(roundTripsMs[at]! <= Math.min(...roundTripsMs) + toleranceMs, `read at ${at}`)
  await rig.settled(rig.db.put('key', 'value'))
  assert.equal(rig.node(rig.cluster.leader!).kinds(clientFrameKind.command).length, 1, 'writes go to the leader')
}

async function checkRest(rig: DistantClient): Promise<void> {
  const dials = await rig.dialsDuring(() => rig.read(600_000, 20_000))
  assert.ok(dials <= rig.endpoints.length - 2, `${dials} dials in ten minutes`)
  await rig.read(0)
  assert.equal(await rig.dialsDuring(() => rig.time.run(30_000)), 0, 'an idle client does not dial')
  assert.ok(Math.max(...rig.received(clientFrameKind.ping)) <= 21, 'an idle client pings every 1.5 s')
  assert.equal(rig.connected.length, 2)
}

/** The client keeps trying the silent addresses of the leader and of a standby, each for 3 s. */
async function checkRestBehindBalancer(rig: DistantClient): Promise<void> {
  const dials = await rig.dialsDuring(() => rig.read(60_000, 1_000))
  assert.ok(dials <= 42, `${dials} dials in a minute`)
}

/** Nothing remains that would keep a process from ending. The network's own timers take 3 s. */
async function checkEnd(rig: DistantClient): Promise<void> {
  await rig.settled(rig.db.close())
  rig.time.run(3_000)
  assert.deepEqual(rig.connected, [])
  const end = rig.time.now + 3_600_000
  rig.step(end)
  assert.equal(rig.time.now, end, 'no timer is left')
}

void t.test('after any faults, reads go to a nearest node and writes to the leader, with few dials', async t => {
  const property = fc.asyncProperty(cases, async ([placement, faults]) => {
    // The calls must outlast the hangs.
    const rig = new DistantClient(placement, { timeout: '1m' })
    for (const fault of faults) await suffer(rig, fault)
    assert.equal(Number(rig.cluster.store.text('faults')), faults.length)
    // A node that hangs between a slow login and its first pong seems far until it is probed again.
    if (placement.loginMs! > 0 && faults.some(({ kind }) => kind.startsWith('hang'))) rig.time.run(600_000)
    await rig.read(80_000, 4_000)
    if (placement.access === 'balancer') await checkRestBehindBalancer(rig)
    else {
      await checkRoutes(rig, placement)
      await checkRest(rig)
    }
    await checkEnd(rig)
  })
  await t.resolves(
    fc.assert(property, {
      numRuns: Number(process.env['FC_RUNS'] ?? 20),
      seed: freshSeeds(1)[0]!,
      includeErrorInReport: true
    })
  )
})
