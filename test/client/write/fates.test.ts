// What a caller learns about an interrupted write, or one whose response was lost.
import { getEventListeners } from 'node:events'
import { t } from 'tap'
import { readU32, readU64 } from '../../../lib/base/bytes.ts'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { AbortOutcome } from '../../../lib/client/core/call.ts'
import { cmp } from '../../../lib/client/txn/comparisons.ts'
import { op } from '../../../lib/client/txn/operations.ts'
import { codecOf, Namespace } from '../../../lib/client/values/encoding.ts'
import { resolvedDecoder } from '../../../lib/client/write/result-decoders.ts'
import { clientFrameKind, writeWriteReply } from '../../../lib/protocol/client.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { commandOffset, recordOffset } from '../../../lib/protocol/record.ts'
import { ClientHarness } from '../../helpers/client/client-harness.ts'
import type { ModelLink, ModelNode } from '../../helpers/client/model-cluster.ts'

/** From now on the node takes commands and gives no answer. */
function swallowCommands(node: ModelNode): void {
  node.intercept = frame => frame[4] === clientFrameKind.command
}

t.test('an abort reason contains the fate and the operation ids of the interrupted writes', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  swallowCommands(rig.node('n1'))
  const controller = new AbortController()
  const { signal } = controller
  const sent = [db.put('k', 'one', { signal }), db.put('k', 'two', { signal })]
  const outcomes = Promise.allSettled(sent)
  rig.time.run(20)
  controller.abort()
  await rig.settled(outcomes)
  const reason = (await rig.rejection(sent[0]!)) as AbortOutcome
  t.equal(reason, signal.reason)
  t.equal(reason.fate, 'unknown')
  t.equal(reason.operationIds.length, 2)
  t.equal(reason.operationId, reason.operationIds[1])
  for (const id of reason.operationIds) t.equal(await rig.settled(db.resolve(id)), 'not-applied')
  t.equal(rig.cluster.store.executed.length, 0)
  await rig.settled(db.close())
})

t.test('the result of an interrupted write is kept when a write that was sent with it gets its own', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  rig.cluster.store.beyond = () => ({ status: 0, revision: 9, answer: pack([1, [null]]) })
  const answers: (() => void)[] = []
  rig.node('n1').intercept = (frame, link) => {
    if (frame[4] === clientFrameKind.command) answers.push(() => link.applied(frame))
    return frame[4] === clientFrameKind.command
  }
  const controller = new AbortController()
  const interrupted = db.txn().then(op.put('a', '1')).commit({ signal: controller.signal })
  const other = db.put('b', '1')
  rig.time.run(20)
  controller.abort()
  const { fate, operationId } = (await rig.rejection(interrupted)) as AbortOutcome
  t.equal(fate, 'unknown')
  t.equal(answers.length, 1, 'both were sent together')
  answers[0]!()
  await rig.settled(other)
  rig.node('n1').intercept = () => false
  await rig.settled(db.put('c', 'the cluster forgets the earlier writes'))
  t.same(await rig.settled(db.resolve(operationId!)), { applied: { succeeded: true, responses: [{}], revision: 9 } })
  await rig.settled(db.close())
})

t.test('an interrupted write is known as not applied after the batch that it was sent with is refused', async t => {
  const refusals: Record<string, (frame: Uint8Array, link: ModelLink) => void> = {
    'for good': (frame, link) => link.refuse(frame, { code: 'NO_SPACE' }),
    'until the other write times out': (frame, link) => link.refuse(frame, { code: 'OVERLOADED', retryAfterMs: 900 }),
    'as its session has expired': (frame, link) => {
      const { store, time } = link.node.cluster
      store.sessions.clear()
      store.horizon = time
      link.applied(frame)
    }
  }
  for (const [name, refuse] of Object.entries(refusals)) {
    const rig = new ClientHarness()
    const db = await rig.readyClient()
    const sent: (() => void)[] = []
    rig.node('n1').intercept = (frame, link) => {
      if (frame[4] !== clientFrameKind.command) return false
      sent.push(() => refuse(frame, link))
      if (sent.length > 1) refuse(frame, link)
      return true
    }
    const controller = new AbortController()
    const interrupted = db.put('a', '1', { timeout: 500, signal: controller.signal })
    const other = Promise.allSettled([db.put('b', '1', { timeout: 500 })])
    rig.time.run(20)
    t.equal(sent.length, 1)
    controller.abort()
    const { fate, operationId } = (await rig.rejection(interrupted)) as AbortOutcome
    t.equal(fate, 'unknown')
    sent[0]!()
    await rig.settled(other)
    rig.node('n1').intercept = () => false
    await rig.settled(db.put('c', 'the cluster forgets the earlier writes'))
    t.equal(await rig.settled(db.resolve(operationId!)), 'not-applied', name)
    await rig.settled(db.close())
  }
})

t.test('a reused abort reason describes only the last signal, and a frozen one is not changed', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  swallowCommands(rig.node('n1'))
  const reason = new Error('enough')
  const first = new AbortController()
  const sent = db.put('k', 'v', { signal: first.signal })
  rig.time.run(20)
  first.abort(reason)
  t.match(await rig.rejection(sent), { fate: 'unknown', operationIds: [/-1$/] })
  t.equal(await rig.rejection(db.get('k', { signal: AbortSignal.abort(reason) })), reason)
  t.match(reason, { fate: 'not-applied', operationId: undefined, operationIds: [] }, 'a read changes nothing')
  for (const fixed of [Object.freeze(new Error('frozen')), 'a text', null]) {
    t.equal(await rig.rejection(db.put('k', 'v', { signal: AbortSignal.abort(fixed) })), fixed)
  }
  await rig.settled(db.close())
})

t.test('one signal for many calls causes no warning, and has no listeners afterwards', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const { signal } = new AbortController()
  const warnings: Error[] = []
  const onWarning = (warning: Error): unknown => warnings.push(warning)
  process.on('warning', onWarning)
  t.teardown(() => process.off('warning', onWarning))
  await rig.settled(Promise.all(Array.from({ length: 50 }, (_, at) => db.put(`k/${at}`, 'v', { signal }))))
  await rig.settled(Promise.all(Array.from({ length: 50 }, () => db.range({ signal }).next())))
  t.same(warnings, [])
  await rig.settled(db.close())
  t.same(getEventListeners(signal, 'abort'), [])
})

t.test('the lost result of a transaction is inferred, or the error says that it was applied', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  rig.node('n1').intercept = (frame, { link }) => {
    if (frame[4] !== clientFrameKind.command) return false
    const each = [{ status: 0, revision: 9, answer: null }]
    link.send(writeWriteReply({ number: readU32(frame, recordOffset.term), term: 1, index: 20, revision: 9, each }))
    return true
  }
  const puts = [op.put('a', '1'), op.put('b', '2')]
  t.same(
    await rig.settled(
      db
        .txn()
        .then(...puts)
        .commit()
    ),
    { succeeded: true, responses: [{}, {}], revision: 9 }
  )
  for (const txn of [
    db
      .txn()
      .if(cmp('a').absent())
      .then(...puts),
    db.txn().then(...puts, op.add('n', 1))
  ]) {
    const error = (await rig.rejection(txn.commit())) as StrettoError
    t.match(error, {
      code: 'SESSION_EXPIRED',
      fate: 'unknown',
      retryable: false,
      message: /^applied, but its response/
    })
    t.match(await rig.settled(db.resolve(error.operationId!)), { applied: { revision: 9 } })
  }
  await rig.settled(db.close())
})

t.test('a transaction that ignored a failed read does not run again after a lost commit response', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  rig.cluster.store.beyond = () => ({ status: 0, revision: 9, answer: pack([1, [null]]) })
  let reads = 0
  for (const node of rig.cluster.nodes) {
    node.intercept = (frame, link) => {
      if (frame[4] === clientFrameKind.command) link.apply(frame)
      else if (frame[4] === clientFrameKind.read && ++reads > 1) link.refuse(frame, { code: 'COMPACTED' })
      else return false
      return true
    }
  }
  let runs = 0
  const sent = db.transact(
    async tx => {
      runs++
      await tx.get('a')
      await t.rejects(tx.get('b'), { code: 'COMPACTED' })
      tx.put('a', '1')
    },
    { timeout: 500 }
  )
  t.match(await rig.rejection(sent), { code: 'TIMED_OUT', fate: 'unknown', operationId: /-1$/ })
  t.equal(runs, 1)
  t.equal(rig.cluster.store.executed.length, 1)
  await rig.settled(db.close())
})

t.test('a range delete that fails halfway reports the number of deleted keys', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const keys = Array.from({ length: 1500 }, (_, at) => `k/${at}`)
  await rig.settled(Promise.all(keys.map(key => db.put(key, 'v'))))
  rig.cluster.store.beyond = () => {
    // The next page is never listed.
    for (const node of rig.cluster.nodes) node.intercept = frame => frame[4] === clientFrameKind.scan
    return { status: 0, revision: 2000, answer: pack([1000]) }
  }
  const late = await rig.rejection(db.deleteRange({ prefix: 'k/' }, { atomic: false, timeout: 500 }))
  t.match(late, { code: 'TIMED_OUT', fate: 'unknown', message: /; at least 1000 keys are deleted already$/ })
  t.match(await rig.rejection(db.deleteRange({ prefix: 'k/' }, { atomic: false, timeout: 500 })), {
    fate: 'not-applied'
  })
  await rig.settled(db.close())
})

void t.test('a call whose signal has aborted before leaves no trace in the queue', async t => {
  const rig = new ClientHarness()
  const db = rig.client()
  const abandoned = db.put('long key', 'v'.repeat(100), { signal: AbortSignal.abort(new Error('too late')) })
  await t.rejects(abandoned, { message: 'too late' })
  const written = db.put('k', 'v')
  await rig.settled(db.close())
  t.match(await written, { revision: 2 }, 'closing waits for it')
})

void t.test('an answer whose form says nothing tells the revision', t => {
  const read = resolvedDecoder(new Namespace(new Uint8Array(0), codecOf('bytes')))
  for (const answer of [[], ['auth', 7]]) t.same(read(5, pack(answer)), { revision: 5 })
  t.end()
})

void t.test('a wait for a connection with an invalid timeout leaves nothing behind', async t => {
  const rig = new ClientHarness()
  const db = rig.client()
  t.match(await rig.rejection(db.ready({ timeout: -1 })), { code: 'BAD_REQUEST' })
  // An unhandled rejection would end this test.
  await rig.settled(db.close())
})

t.test('a range delete in pages applies none of them after `notAfter`', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  await rig.settled(Promise.all(Array.from({ length: 1500 }, (_, at) => db.put(`k/${at}`, 'v'))))
  rig.cluster.store.beyond = () => ({ status: 0, revision: 2000, answer: pack([1]) })
  const leader = rig.node('n1')
  const before = leader.kinds(clientFrameKind.command).length
  rig.network.delayMs = () => 100
  await rig.settled(db.deleteRange({ prefix: 'k/' }, { atomic: false, notAfter: 3_000 }))
  const [first, second] = leader
    .kinds(clientFrameKind.command)
    .slice(before)
    .map(frame => readU64(frame, commandOffset.notAfter))
  t.ok(Math.abs(second! - first!) <= 3, `${second! - first!} ms between the limits of two pages`)
  await rig.settled(db.close())
})
