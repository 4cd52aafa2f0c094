// The calls of a machine with JSON values: how its events end.
import { t } from 'tap'
import { jsonClient } from '../../lib/client/machine/json-client.ts'
import { MachineClient } from '../../lib/client/machine-client.ts'
import { clientFrameKind } from '../../lib/protocol/client.ts'
import { readWatchFrame, writeProgress } from '../../lib/protocol/watch.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'

interface Orders {
  apply(order: string): number
  query(): number
}

t.test('`return` ends the events at once: before the first `next`, and while one waits', async t => {
  const rig = new ClientHarness()
  for (const node of rig.cluster.nodes) {
    node.intercept = (frame, { link }) => {
      if (frame[4] !== clientFrameKind.watch) return false
      link.send(writeProgress({ revision: 5, numbers: [readWatchFrame(frame).number] }))
      return true
    }
  }
  const client = new MachineClient(rig.parts, rig.endpoints, {})
  const orders = jsonClient<Orders>(client)
  await rig.settled(client.ready())
  // By then the client is connected to the leader.
  rig.time.run(100)
  for (const isRead of [false, true]) {
    const before = rig.node('n1').kinds(clientFrameKind.cancel).length
    const events = orders.events()
    const next = isRead ? events.next() : null
    rig.time.run(20)
    await rig.settled(events.return!())
    if (next !== null) t.same(await rig.settled(next), { done: true, value: undefined })
    rig.time.run(20)
    t.equal(rig.node('n1').kinds(clientFrameKind.cancel).length, before + 1, 'the node sends no more')
  }
  await rig.settled(client.close())
})
