// After `setToken`, no call uses the earlier login, whichever state the connections were in.
import { t } from 'tap'
import { Client } from '../../lib/client/kv-client.ts'
import { StoreSession } from '../../lib/embedded/store-session.ts'
import { clientFrameKind, readHello } from '../../lib/protocol/client.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'

t.test('a new token applies to all later calls, after any number of steps of connecting', async t => {
  for (let steps = 0; steps < 20; steps++) {
    const rig = new ClientHarness()
    const tokens = new Map<object, unknown>()
    const used = new Set<unknown>()
    for (const node of rig.cluster.nodes) {
      node.intercept = (frame, link) => {
        if (frame[4] === clientFrameKind.hello) tokens.set(link, readHello(frame).token)
        else if (Buffer.from(frame).includes('later')) used.add(tokens.get(link))
        return false
      }
    }
    // The client begins at a follower, so it dials the leader while it already serves.
    const endpoints = [rig.node('n3').address]
    const session = new StoreSession(rig.parts, endpoints, { token: 'first' })
    const db = new Client<string>(rig.parts, endpoints, {}, session)
    const pending = db.put('earlier', 'value')
    for (const token of ['second', 'third']) {
      for (let step = 0; step < steps; step++) rig.step(rig.time.now + 1_000)
      session.setToken(token)
    }
    const calls = () => Promise.all([db.put('later', 'value'), db.get('later', { consistency: 'session' })])
    await rig.settled(calls())
    rig.time.run(1_000)
    await rig.settled(calls())
    t.strictSame([...used], ['third'], `after ${steps} steps`)
    t.equal((await rig.settled(pending)).revision, 2, 'a pending write is applied once')
  }
})
