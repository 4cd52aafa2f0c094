// A request for history that one node does not have goes to the other voters, before it accepts COMPACTED.
import { t } from 'tap'
import { compactedText } from '../../../lib/base/errors/parsed-texts.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { ClientHarness } from '../../helpers/client/client-harness.ts'
import type { ModelNode } from '../../helpers/client/model-cluster.ts'

const { read, scan } = clientFrameKind

function forget(node: ModelNode): void {
  node.intercept = (frame, link) => {
    const isRead = frame[4] === read || frame[4] === scan
    if (isRead) link.refuse(frame, { code: 'COMPACTED' })
    return isRead
  }
}

/** Five nodes, of which only `keeper` has the history. The leader is n1. */
async function cluster(keeper: string | null) {
  const rig = new ClientHarness(5)
  const db = await rig.readyClient()
  const { revision: atRevision } = await rig.settled(db.put('key', 'old'))
  for (const node of rig.cluster.nodes) if (node.id !== keeper) forget(node)
  const warm = rig.cluster.nodes.find(({ id, links }) => id !== 'n1' && links.size > 0)!
  const msUntilRefused = async (call: Promise<unknown>): Promise<number> => {
    const begunAt = rig.time.now
    t.match(await rig.rejection(call), { code: 'COMPACTED' })
    return rig.time.now - begunAt
  }
  return { rig, db, atRevision, warm, msUntilRefused }
}

void t.test('a new client finds the only voter that has the history', async t => {
  for (const keeper of ['n2', 'n3', 'n4', 'n5']) {
    const { rig, atRevision } = await cluster(keeper)
    const newClient = () => rig.client({}, [rig.node('n1').address])
    for (const consistency of ['linearizable', 'stale'] as const)
      t.match(await rig.settled(newClient().get('key', { atRevision, consistency })), { value: 'old' })
    t.match(await rig.settled(newClient().range({ atRevision }).next()), { value: { value: 'old' } })
  }
})

void t.test('silent voters delay a call only once, and hide no other voter', async t => {
  for (const keeper of ['n2', 'n3', 'n4', 'n5', null]) {
    const { rig, db, atRevision, msUntilRefused } = await cluster(keeper)
    for (const node of rig.cluster.nodes) node.mute = node.id !== 'n1' && node.id !== keeper
    const begunAt = rig.time.now
    if (keeper === null) {
      t.ok((await msUntilRefused(db.get('key', { atRevision }))) >= 2_000, 'a slow voter has its time')
      await msUntilRefused(db.get('key', { atRevision }))
    } else t.match(await rig.settled(db.get('key', { atRevision })), { value: 'old' })
    t.ok(rig.time.now - begunAt <= 2_500, `${rig.time.now - begunAt} ms`)
  }
})

void t.test('a voter that is off hardly delays later calls, and the first call after its return finds it', async t => {
  for (const pauseMs of [1_000, 15_000, 3_600_000]) {
    const { rig, db, atRevision, msUntilRefused } = await cluster(null)
    const keeper = rig.cluster.nodes.find(({ links }) => links.size === 0)!
    const pause = (ms: number) => rig.settled(new Promise<void>(resolve => rig.parts.env.after(ms, resolve)))
    keeper.intercept = () => false
    keeper.mute = true
    await msUntilRefused(db.get('key', { atRevision }))
    for (let call = 0; call < 5; call++) {
      await pause(Math.min(pauseMs, 15_000))
      const ms = await msUntilRefused(db.get('key', { atRevision }))
      t.ok(ms <= 250, `${ms} ms`)
    }
    keeper.mute = false
    // The last dial fails first.
    await pause(5_000)
    for (let ms = 0; ms < pauseMs; ms += 10_000) await pause(Math.min(pauseMs, 10_000))
    t.match(await rig.settled(db.get('key', { atRevision })), { value: 'old' })
  }
})

void t.test('a call with a short timeout is refused in time', async t => {
  const { db, atRevision, warm, msUntilRefused } = await cluster(null)
  warm.mute = true
  t.ok((await msUntilRefused(db.get('key', { atRevision, timeout: 400 }))) < 400)
})

void t.test('a voter that is slow but answers pings keeps the read', async t => {
  const { rig, db, atRevision } = await cluster('n4')
  rig.node('n4').intercept = (frame, link) => {
    if (frame[4] === read) rig.parts.env.after(3_000, () => link.handle(frame))
    return frame[4] === read
  }
  t.match(await rig.settled(db.get('key', { atRevision })), { value: 'old' })
})

void t.test('other reads of the same tick do not wait for the search', async t => {
  const { rig, db, atRevision, warm } = await cluster(null)
  const leader = rig.node('n1')
  // The first read is the batch, and the second its first part.
  leader.intercept = (frame, link) => {
    const isOld = frame[4] === read && leader.kinds(read).length <= 2
    if (isOld) link.refuse(frame, { code: 'COMPACTED' })
    return isOld
  }
  warm.mute = true
  const old = db.get('key', { atRevision }).catch((error: unknown) => error)
  t.match(await rig.settled(db.get('key'), 100), { value: 'old' })
  t.match(await rig.settled(old), { code: 'COMPACTED' })
})

void t.test('the further connections end when they are unused, or with the client', async t => {
  const { rig, db, atRevision, msUntilRefused } = await cluster(null)
  const linkCount = (): number => rig.cluster.nodes.reduce((count, { links }) => count + links.size, 0)
  await msUntilRefused(db.get('key', { atRevision }))
  t.equal(linkCount(), 5)
  rig.time.run(6_000)
  t.equal(linkCount(), 2)
  await msUntilRefused(db.get('key', { atRevision }))
  await rig.settled(db.close())
  rig.time.run(100)
  t.equal(linkCount(), 0)
})

void t.test('a further connection stays while a range uses it', async t => {
  const { rig, db, atRevision, warm } = await cluster(null)
  const keeper = rig.cluster.nodes.find(node => node.id !== 'n1' && node !== warm)!
  keeper.intercept = (frame, link) => {
    if (frame[4] === scan) rig.parts.env.after(10_000, () => link.handle(frame))
    return frame[4] === scan
  }
  t.match(await rig.settled(db.range({ atRevision, timeout: '20s' }).next()), { value: { value: 'old' } })
})

void t.test('only a refusal for the size of the answer ends the search', async t => {
  for (const code of ['TOO_LARGE', 'PERMISSION_DENIED', 'UNAVAILABLE'] as const) {
    const { rig, db, atRevision, warm } = await cluster('n5')
    warm.intercept = (frame, link) => {
      if (frame[4] === read) link.refuse(frame, { code })
      return frame[4] === read
    }
    const outcome = await rig.settled(db.get('key', { atRevision }).catch((error: unknown) => error))
    t.match(outcome, code === 'TOO_LARGE' ? { code } : { value: 'old' }, code)
  }
})

void t.test('the refusals of one tick share their pings', async t => {
  const { rig, db, atRevision, warm } = await cluster(null)
  const before = warm.kinds(clientFrameKind.ping).length
  await rig.settled(Promise.allSettled(Array.from({ length: 50 }, (_, at) => db.get(`${at}`, { atRevision }))))
  t.ok(warm.kinds(clientFrameKind.ping).length - before < 10)
})

void t.test('the error names the lowest revision that any node can read', async t => {
  const { rig, db, atRevision } = await cluster(null)
  for (const node of rig.cluster.nodes)
    node.intercept = (frame, link) => {
      if (frame[4] === read) link.refuse(frame, { code: 'COMPACTED', text: compactedText(node.id === 'n3' ? 7 : 9) })
      return frame[4] === read
    }
  t.match(await rig.rejection(db.get('key', { atRevision })), { message: compactedText(7) })
})
