// Watches and writes of one client: everything written after the call of `watch` is reported.
import t from 'tap'
import { readU32 } from '../../../lib/base/bytes.ts'
import { MachineClient } from '../../../lib/client/machine-client.ts'
import { clientFrameKind, writeWriteReply } from '../../../lib/protocol/client.ts'
import { proposalOffset } from '../../../lib/protocol/record.ts'
import { readWatchFrame, writeProgress } from '../../../lib/protocol/watch.ts'
import { ClientHarness } from '../../helpers/client/client-harness.ts'
import type { ModelLink } from '../../helpers/client/model-cluster.ts'
import { put } from '../../helpers/client/watch-client.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'

const notHere = { code: 'UNAVAILABLE', retryAfterMs: 50 } as const

void t.test('a watch reports what the same client writes after it, connected or not', async t => {
  const sim = await new SimClients(31).awaitBootstrap()
  for (let round = 0; round < 30; round++) {
    const { db } = sim.client()
    if (round % 2 === 0) await sim.end(db.ready())
    const key = `k/${round}`
    const watch = db.watch({ key })
    const put = db.put(key, 'first')
    const [{ value }, { revision }] = await sim.end(Promise.all([watch.next(), put]))
    t.equal(value?.revision, revision)
    await sim.end(db.close())
  }
})

void t.test('after `ready` a watch reports all writes of other clients', async t => {
  const sim = await new SimClients(32).awaitBootstrap()
  const { db: writer } = sim.client()
  for (let round = 0; round < 30; round++) {
    const { db } = sim.client()
    const key = `k/${round}`
    const watch = db.watch({ key })
    const from = await sim.end(watch.ready())
    const { revision } = await sim.end(writer.put(key, 'first'))
    t.ok(from < revision)
    t.equal((await sim.end(watch.next())).value?.revision, revision)
    await sim.end(db.close())
  }
})

void t.test('a watch that nodes refuse at first reports a write that was called after it', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const { store, nodes } = rig.cluster
  let refusals = 2
  let begun: { readonly number: number; readonly link: ModelLink } | null = null
  for (const node of nodes) {
    node.intercept = (frame, link) => {
      if (frame[4] === clientFrameKind.watch) {
        if (refusals-- > 0) link.refuse(frame, notHere)
        else {
          begun = { number: readWatchFrame(frame).number, link }
          link.link.send(writeProgress({ revision: store.revision, numbers: [begun.number] }))
        }
        return true
      }
      if (frame[4] !== clientFrameKind.command) return false
      link.handle(frame)
      begun?.link.link.send(put(begun.number, store.revision, 'k', 'v'))
      return true
    }
  }
  const watch = db.watch({ key: 'k' })
  const [{ value }, { revision }] = await rig.settled(Promise.all([watch.next(), db.put('k', 'v')]))
  t.equal(value?.revision, revision)
  await rig.settled(db.close())
})

void t.test('a write waits for a refused watch until its own timeout, or until the watch ends', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  for (const node of rig.cluster.nodes) {
    node.intercept = (frame, link) => {
      if (frame[4] !== clientFrameKind.watch) return false
      link.refuse(frame, notHere)
      return true
    }
  }
  await rig.settled(db.put('other', 'v'))
  const watch = db.watch({ key: 'k' })
  const calledAt = rig.time.now
  const error = await rig.rejection(db.put('k', 'late', { timeout: 300 }))
  t.match(error, { code: 'TIMED_OUT', fate: 'not-applied' })
  t.ok(rig.time.now - calledAt <= 350, `after ${rig.time.now - calledAt} ms`)
  const waiting = db.put('k', 'v')
  rig.time.run(100)
  t.equal(rig.cluster.store.text('k'), null)
  const endedAt = rig.time.now
  await watch.return?.()
  await rig.settled(waiting)
  t.ok(rig.time.now - endedAt < 20, `${rig.time.now - endedAt} ms after the end of the watch`)
  db.watch({ key: 'k' })
  const begunAt = rig.time.now
  await rig.settled(db.put('k', 'w'))
  t.ok(rig.time.now - begunAt < 3_600, `${rig.time.now - begunAt} ms: 2.5 s and one pause between two attempts`)
  t.equal(rig.cluster.store.text('k'), 'w', 'a watch that no node accepts for long holds up no write')
  await rig.settled(db.close())
})

void t.test('events that no node sends for long hold up no command', async t => {
  const rig = new ClientHarness()
  for (const node of rig.cluster.nodes) {
    node.intercept = (frame, link) => {
      if (frame[4] === clientFrameKind.watch) link.refuse(frame, notHere)
      else if (frame[4] === clientFrameKind.command) {
        const number = readU32(frame, proposalOffset.number)
        link.link.send(writeWriteReply({ number, term: 1, index: 7, revision: 7, each: null }))
      } else return false
      return true
    }
  }
  const client = new MachineClient(rig.parts, rig.endpoints, {})
  await rig.settled(client.ready())
  const events = client.events()
  const begunAt = rig.time.now
  t.match(await rig.settled(client.propose('command')), { revision: 7 })
  t.ok(rig.time.now - begunAt < 3_600, `${rig.time.now - begunAt} ms: 2.5 s and one pause between two attempts`)
  await events.return?.()
  await rig.settled(client.close())
})
