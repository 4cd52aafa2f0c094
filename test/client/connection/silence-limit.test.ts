// A browser cannot tell a large answer from a dead node, so it waits longer after each close for silence.
import { type Test, t } from 'tap'
import { MemoryLink } from '../../../lib/network/memory-net.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { DistantClient, type Placement } from '../../helpers/client/distant-client.ts'

function browser(t: Test, more: Partial<Placement> = {}): DistantClient {
  const original = Object.getOwnPropertyDescriptor(MemoryLink.prototype, 'bytesReceived')!
  Object.defineProperty(MemoryLink.prototype, 'bytesReceived', { get: () => undefined })
  t.teardown(() => void Object.defineProperty(MemoryLink.prototype, 'bytesReceived', original))
  return new DistantClient({ roundTripsMs: [10], home: 0, ...more })
}

/** After a last message, the current connections are silent for `seconds` at most. Returns how long they stay open. */
function secondsOfSilence(rig: DistantClient, seconds = Number.POSITIVE_INFINITY): number {
  const { time, cluster } = rig
  time.run(1_000)
  const silentAt = time.now
  const links = cluster.nodes.flatMap(node => [...node.links])
  const elapsed = (): number => Math.floor((time.now - silentAt) / 1_000)
  for (const node of cluster.nodes) {
    node.sendWelcome()
    node.intercept = (frame, link) => frame[4] === clientFrameKind.ping && links.includes(link) && elapsed() < seconds
  }
  while (elapsed() < seconds && links.some(link => link.node.links.has(link))) time.run(100)
  return elapsed()
}

function limitsOf(rig: DistantClient, count: number): number[] {
  return Array.from({ length: count }, () => secondsOfSilence(rig))
}

void t.test(
  'the limit of a browser grows with each close, and returns if the next connection is calm for 10 s',
  async t => {
    const rig = browser(t)
    t.strictSame(limitsOf(rig, 5), [3, 12, 48, 192, 192])
    rig.time.run(10_000)
    t.strictSame(limitsOf(rig, 2), [3, 12])
  }
)

void t.test('the limit stays raised for as long as slow answers keep arriving', async t => {
  const rig = browser(t)
  secondsOfSilence(rig)
  for (let count = 0; count < 4; count++) {
    t.equal(secondsOfSilence(rig, 8), 8)
    rig.time.run(40_000)
  }
  rig.time.run(25_000)
  t.equal(secondsOfSilence(rig), 3)
})

void t.test('connections that die together close together, and count as one close', async t => {
  t.strictSame(limitsOf(browser(t, { roundTripsMs: [10, 10] }), 2), [3, 12])
})

void t.test('a client that sees parts of messages, or whose node is in its process, keeps the limit', async t => {
  t.strictSame(limitsOf(new DistantClient({ roundTripsMs: [10], home: 0 }), 2), [3, 3])
  t.strictSame(limitsOf(browser(t, { access: 'embedded' }), 2), [3, 3])
})
