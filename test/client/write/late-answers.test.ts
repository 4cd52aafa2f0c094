// Late and repeated responses: the client knows the true fate of each write, and `resolve` reports it.
import { t } from 'tap'
import { readU64 } from '../../../lib/base/bytes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { readAdminFrame } from '../../../lib/protocol/admin.ts'
import { clientFrameKind, writeErrorReply } from '../../../lib/protocol/client.ts'
import { commandOffset } from '../../../lib/protocol/record.ts'
import { ClientHarness } from '../../helpers/client/client-harness.ts'

const { admin, command, resolve } = clientFrameKind

t.test('resolve returns the outcome of a late response after the cluster has forgotten it', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const late: (() => void)[] = []
  const asked: (() => void)[] = []
  rig.node('n1').intercept = (frame, link) => {
    if (frame[4] === command) {
      const answer = link.apply(frame)
      late.push(() => link.link.send(answer))
    }
    if (frame[4] === resolve) asked.push(() => link.applied(frame))
    return frame[4] === command || frame[4] === resolve
  }
  const error = await rig.rejection(db.increment('n', 7, { timeout: 60 }))
  t.match(error, { code: 'TIMED_OUT', fate: 'unknown' })
  const operationId = (error as StrettoError).operationId!
  rig.time.run(10)
  t.equal(asked.length, 1, 'the client asks what became of it')
  for (const answer of late) answer()
  rig.time.run(10)
  rig.node('n1').intercept = (frame, link) => {
    if (frame[4] === resolve) asked.push(() => link.applied(frame))
    return frame[4] === resolve
  }
  await rig.settled(db.put('k', 'the floor passes the increment'))
  const told = { applied: { revision: 2, value: 7 } }
  t.same(await rig.settled(db.resolve(operationId)), told, 'from memory')
  for (const answer of asked) answer()
  rig.time.run(10)
  t.same(await rig.settled(db.resolve(operationId)), told, 'also after the cluster has said that it forgot')
})

t.test('resolve also returns a late permanent refusal', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const leader = rig.node('n1')
  const late: (() => void)[] = []
  leader.intercept = (frame, link) => {
    if (frame[4] === command) late.push(() => link.refuse(frame, { code: 'NO_SPACE' }))
    return frame[4] === command || frame[4] === resolve
  }
  const error = await rig.rejection(db.put('k', 'v', { timeout: 60 }))
  t.match(error, { code: 'TIMED_OUT', fate: 'unknown' })
  rig.time.run(10)
  for (const answer of late) answer()
  rig.time.run(10)
  leader.intercept = frame => frame[4] === resolve
  await rig.settled(db.put('k', 'the floor passes the first'))
  t.equal(await rig.settled(db.resolve((error as StrettoError).operationId!)), 'not-applied')
})

// The client once counted such a write as finished: the cluster forgot it, and a later `resolve` reported `expired`.
t.test('after a permanent refusal of the background request, the cluster does not forget the write', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const leader = rig.node('n1')
  let asked = 0
  leader.intercept = (frame, link) => {
    if (frame[4] === command) link.apply(frame)
    else if (frame[4] === resolve) {
      asked++
      link.refuse(frame, { code: 'NO_SPACE' })
    }
    return frame[4] === command || frame[4] === resolve
  }
  const error = await rig.rejection(db.increment('n', 7, { timeout: 60 }))
  t.match(error, { code: 'TIMED_OUT', fate: 'unknown' })
  rig.time.run(3_500)
  t.equal(asked, 4, 'it is asked again, and not at once')
  leader.intercept = frame => frame[4] === resolve
  await rig.settled(db.put('k', 'a later write takes the floor along'))
  leader.intercept = () => false
  const told = await rig.settled(db.resolve((error as StrettoError).operationId!))
  t.same(told, { applied: { revision: 2, value: 7 } })
  rig.time.run(3_000)
  t.equal(leader.kinds(resolve).length, asked + 2, 'the user, and once more by itself')
  await rig.settled(db.close())
})

t.test('a write of unknown fate is cancelled after many refusals that are not in the log', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const leader = rig.node('n1')
  leader.intercept = (frame, link) => {
    if (frame[4] === command) link.refuse(frame, { code: 'NO_SPACE' })
    return frame[4] === command
  }
  // Nodes cancel up to 8,192 serials above the floor.
  const cancelWindow = 100
  const refused = Array.from({ length: cancelWindow + 1 }, () => db.put('k', 'refused'))
  t.ok((await rig.settled(Promise.allSettled(refused))).every(({ status }) => status === 'rejected'))
  const late: (() => void)[] = []
  leader.intercept = (frame, link) => {
    if (frame[4] === command) late.push(() => link.applied(frame))
    // No record in the log has raised the floor.
    const isFar = readU64(frame, commandOffset.serial) > readU64(frame, commandOffset.floor) + cancelWindow
    if (frame[4] === resolve && isFar) link.refuse(frame, { code: 'SESSION_EXPIRED' })
    return frame[4] === command || (frame[4] === resolve && isFar)
  }
  const error = await rig.rejection(db.put('k', 'late', { timeout: 60 }))
  t.match(error, { code: 'TIMED_OUT', fate: 'unknown' })
  t.equal(await rig.settled(db.resolve((error as StrettoError).operationId!)), 'not-applied')
  for (const apply of late) apply()
  t.equal(rig.cluster.store.text('k'), null)
  await rig.settled(db.close())
})

t.test('a repeated refusal of one attempt does not make the next attempt not-applied', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const leader = rig.node('n1')
  const refusals: Uint8Array[] = []
  leader.intercept = (frame, link) => {
    if (frame[4] !== command) return frame[4] === resolve
    if (refusals.length === 0) refusals.push(link.refusal(frame, { code: 'UNAVAILABLE', retryAfterMs: 400 }))
    else link.apply(frame)
    link.link.send(refusals[0]!)
    return true
  }
  const error = await rig.rejection(db.put('k', 'v', { timeout: 600 }))
  t.equal(leader.kinds(command).length, 2, 'it is sent again once')
  t.equal(rig.cluster.store.text('k'), 'v', 'and applied')
  t.match(error, { code: 'TIMED_OUT', fate: 'unknown' })
  leader.intercept = () => false
  t.same(await rig.settled(db.resolve((error as StrettoError).operationId!)), { applied: { revision: 2 } })
  await rig.settled(db.close())
})

t.test('a repeated refusal does not make the next attempt to change the members not-applied', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const refusals: Uint8Array[] = []
  rig.node('n1').intercept = (frame, { link }) => {
    if (frame[4] !== admin) return false
    const { number } = readAdminFrame(frame)
    const refusal = { number, code: 'UNAVAILABLE', fate: 'not-applied', text: 'not now', retryAfterMs: 400 } as const
    if (refusals.length === 0) refusals.push(writeErrorReply(refusal))
    link.send(refusals[0]!)
    return true
  }
  const error = await rig.rejection(db.cluster.removeMember('n3', { timeout: 600 }))
  t.equal(rig.node('n1').kinds(admin).length, 2, 'it is sent again once')
  t.match(error, { code: 'TIMED_OUT', fate: 'unknown' })
  await rig.settled(db.close())
})

t.test('a final refusal after a lost attempt to change the members leaves the fate unknown', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  let attempts = 0
  for (const node of rig.cluster.nodes) {
    node.intercept = (frame, { link }) => {
      if (frame[4] !== admin) return false
      const { number, isRetry } = readAdminFrame(frame)
      const refusal = { number, code: 'CONDITION_FAILED', fate: 'not-applied', text: 'no', retryAfterMs: null } as const
      if (attempts++ === 0) link.close()
      else t.ok(isRetry, 'the leader learns that an earlier attempt may have been applied')
      if (attempts > 1) link.send(writeErrorReply(refusal))
      return true
    }
  }
  const error = await rig.rejection(db.cluster.removeMember('n3'))
  t.equal(attempts, 2)
  t.match(error, { code: 'CONDITION_FAILED', fate: 'unknown' })
  await rig.settled(db.close())
})

t.test('a resolve that is refused leaves the fate of its write unknown', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const leader = rig.node('n1')
  leader.intercept = (frame, link) => {
    if (frame[4] === command) link.apply(frame)
    else if (frame[4] === resolve) link.refuse(frame, { code: 'PERMISSION_DENIED' })
    return frame[4] === command || frame[4] === resolve
  }
  const error = await rig.rejection(db.put('k', 'v', { timeout: 60 }))
  const refused = await rig.rejection(db.resolve((error as StrettoError).operationId!))
  t.match(refused, { code: 'PERMISSION_DENIED', fate: 'unknown' })
  leader.intercept = () => false
  await rig.settled(db.close())
})
