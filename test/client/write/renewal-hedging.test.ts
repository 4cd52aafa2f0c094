// When a client copies a late renewal, and to which connection. An urgent put stands for the renewal.
import { t } from 'tap'
import { storeCommand } from '../../../lib/client/store-requests.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { DistantClient, type Placement } from '../../helpers/client/distant-client.ts'

class Holder extends DistantClient {
  constructor(nodes: number, more: Partial<Placement> = {}) {
    super({ roundTripsMs: Array.from({ length: nodes }, () => 10), home: 0, ...more })
    this.time.run(2_000)
  }

  get renewals(): number[] {
    return this.received(clientFrameKind.command)
  }

  renew(timeout = 10_000): Promise<unknown> {
    const key = Uint8Array.of(1)
    const command = storeCommand({ op: 'put', key, value: key, ifRevision: null, previous: false })
    return this.db.internals.session.sendUrgent(command, { timeout })
  }

  /** The current connections to the first `count` nodes deliver no more answers, but bytes at this rate. */
  congest(bytesPerMs: number, count = 1): void {
    for (const node of this.cluster.nodes.slice(0, count)) {
      const links = new Set(node.links)
      node.intercept = (_frame, link) => links.has(link)
      for (const end of this.network.links)
        if (end.remote === node.id)
          Object.defineProperty(end, 'bytesReceived', { get: () => bytesPerMs * this.time.now })
    }
  }

  /** Returns the number of dials in the next 2.2 s, during which a renewal stays unanswered. */
  dialsOfLateRenewal(): Promise<number> {
    void this.renew()
    return this.dialsDuring(() => this.time.run(2_200))
  }
}

void t.test('a copy goes to the other node, in time for the shortest ttl', async t => {
  const holder = new Holder(3)
  holder.congest(100)
  const sentAt = holder.time.now
  t.equal(await holder.dialsDuring(() => holder.settled(holder.renew(1_000))), 0)
  t.ok(holder.time.now - sentAt < 200)
  holder.time.run(2_000)
  t.strictSame(holder.renewals.toSorted(ascending), [0, 1, 1])
})

void t.test('if both connections are congested, one spare connection serves for as long as it is needed', async t => {
  const holder = new Holder(2)
  holder.congest(100, 2)
  const renewOften = async (): Promise<void> => {
    for (let count = 0; count < 3; count++) {
      await holder.settled(holder.renew())
      holder.time.run(40_000)
    }
  }
  t.equal(await holder.dialsDuring(renewOften), 1)
  t.strictSame(holder.connected, [0, 0, 1])
  holder.time.run(21_000)
  t.strictSame(holder.connected, [0, 1])
})

void t.test('the spare connection closes with its client', async t => {
  const holder = new Holder(1)
  holder.congest(100)
  await holder.settled(holder.renew())
  await holder.settled(holder.db.close())
  holder.time.run(100)
  t.strictSame(holder.connected, [])
})

void t.test('a slow node that answers pings causes no copy, until its connection is congested too', async t => {
  const holder = new Holder(2)
  holder.node('n1').intercept = frame => frame[4] === clientFrameKind.command
  t.equal(await holder.dialsOfLateRenewal(), 0)
  t.strictSame(holder.renewals, [1, 0])
  holder.congest(100)
  holder.time.run(1_100)
  t.strictSame(holder.renewals, [1, 1])
})

void t.test('a renewal with hardly any time left causes no flood of pings', async t => {
  const holder = new Holder(1, { roundTripsMs: [0] })
  const node = holder.node('n1')
  node.intercept = frame => frame[4] === clientFrameKind.command
  node.frames.length = 0
  await t.rejects(holder.settled(holder.renew(10)), { code: 'TIMED_OUT' })
  t.ok(node.kinds(clientFrameKind.ping).length <= 2)
})

void t.test('stalled nodes get one copy and no dial', async t => {
  const holder = new Holder(2)
  // The timer of an earlier renewal must not add a second copy.
  await holder.settled(holder.renew())
  holder.congest(0.1, 2)
  t.equal(await holder.dialsOfLateRenewal(), 0)
  t.strictSame(holder.renewals, [2, 1])
})

void t.test('a node in the same process has no link that could be congested', async t => {
  const holder = new Holder(1, { access: 'embedded' })
  holder.congest(100)
  t.equal(await holder.dialsOfLateRenewal(), 0)
})

for (const [name, spoil] of Object.entries<(holder: Holder) => unknown>({
  'another cluster': holder => Object.assign(holder.cluster, { clusterId: 'f'.repeat(32) }),
  'a node without a leader': holder => (holder.node('n1').leaderBelief = null)
})) {
  void t.test(`a spare connection to ${name} gets no copy, and is dialled again after a pause`, async t => {
    const holder = new Holder(1)
    holder.congest(100)
    spoil(holder)
    void holder.renew(4_000)
    t.equal(await holder.dialsDuring(() => holder.time.run(2_000)), 2)
    t.strictSame(holder.renewals, [1])
  })
}

void t.test('if the original is refused, its copy may still be applied', async t => {
  const holder = new Holder(2)
  holder.congest(0.1, 2)
  const renewal = holder.renew()
  holder.time.run(1_500)
  const node = holder.node('n1')
  for (const link of node.links) link.refuse(node.kinds(clientFrameKind.command)[0]!, { code: 'NO_SPACE' })
  await t.rejects(holder.settled(renewal), { code: 'NO_SPACE', fate: 'unknown' })
})

function ascending(a: number, b: number): number {
  return a - b
}
