// While a node is busy, few messages carry many calls, and a call that may wait long delays no other one.
import { t } from 'tap'
import { clientFrameKind, readQueryFrame } from '../../../lib/protocol/client.ts'
import { ClientHarness } from '../../helpers/client/client-harness.ts'

t.test('calls made while a node is busy are sent together and in order after its response', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  await rig.settled(db.put('key', '0'))
  const leader = rig.node('n1')
  const before = leader.kinds(clientFrameKind.command).length
  leader.mute = true
  const calls = []
  for (let call = 1; call <= 100; call++) {
    calls.push(db.put('key', String(call)))
    rig.time.run(5)
  }
  leader.mute = false
  await rig.settled(Promise.all(calls))
  t.ok(leader.kinds(clientFrameKind.command).length - before < 25, 'in few records')
  t.equal(rig.cluster.store.text('key'), '100')
})

t.test('an abandoned write does not delay others', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  await rig.settled(db.put('key', '0'))
  const leader = rig.node('n1')
  let ignored = 0
  leader.intercept = frame => {
    if (frame[4] === clientFrameKind.resolve) return true
    return frame[4] === clientFrameKind.command && ignored++ === 0
  }
  t.match(await rig.rejection(db.put('key', '1', { timeout: 500 })), { code: 'TIMED_OUT', fate: 'unknown' })
  const begun = rig.time.now
  await rig.settled(db.put('key', '2', { timeout: 2_000 }))
  t.ok(rig.time.now - begun < 200, `${rig.time.now - begun} ms, in which the node waits for the first one`)
})

t.test('a read that waits for a revision does not delay others', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  await rig.settled(db.put('key', 'value'))
  await rig.settled(db.get('key'))
  const parks = (frame: Uint8Array): boolean =>
    frame[4] === clientFrameKind.read && readQueryFrame(frame).leastRevision > 0
  for (const { id } of rig.cluster.nodes) rig.node(id).intercept = parks
  const parked = db.get('key', { minRevision: 1_000, timeout: 2_000 })
  parked.catch(() => {})
  rig.time.run(500)
  const begun = rig.time.now
  t.match(await rig.settled(db.get('key')), { value: 'value' })
  t.ok(rig.time.now - begun < 20)
  await t.rejects(rig.settled(parked))
})
