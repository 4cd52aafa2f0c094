// A watch of a client: its frames, credit, resumption at other nodes, and what its consumer gets.
import { t } from 'tap'
import { aheadBytesMin } from '../../../lib/client/core/credit-window.ts'
import { json } from '../../../lib/client/values/encoding.ts'
import { LiveMirror } from '../../../lib/client/watch/mirror.ts'
import type { Batch, WatchOptions } from '../../../lib/client/watch/watch-options.ts'
import { clientFrameKind, readControlFrame } from '../../../lib/protocol/client.ts'
import { changeKind, packChange } from '../../../lib/protocol/kv/watches.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { writeEvents, writeProgress } from '../../../lib/protocol/watch.ts'
import { microtasks } from '../../helpers/client/client-harness.ts'
import { asked, entry, FakeConnection, page, put, WatchClient } from '../../helpers/client/watch-client.ts'

t.test('a watch subscribes once, and resumes at another node after the last revision', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ prefix: 'a/' })
  const [first] = harness.path!.take().map(asked)
  t.match(first, { fresh: true, after: null, initial: false, credit: aheadBytesMin })
  harness.receive(writeProgress({ revision: 7, numbers: [1] }))
  t.equal(watch.revision, 7)
  harness.receive(put(1, 9, 'a/x', '1'))
  harness.switchTo(null)
  harness.switchTo(new FakeConnection('n2'))
  t.match(harness.path!.take().map(asked), [{ fresh: false, after: 9, scan: null }])
  harness.receive(put(1, 9, 'a/x', '1'))
  harness.receive(put(1, 8, 'a/x', '0'))
  harness.receive(put(1, 12, 'a/y', '2'))
  t.match(await watch.next(), { value: { revision: 9, changes: [{ type: 'put', entry: { key: 'a/x', value: '1' } }] } })
  t.match(await watch.next(), { value: { revision: 12 } }, 'nothing twice, nothing older')
})

t.test('events from an earlier connection are ignored', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k' })
  const old = harness.path!
  harness.receive(writeProgress({ revision: 3, numbers: [1] }))
  harness.switchTo(new FakeConnection('n2'))
  harness.receive(put(1, 4, 'k', 'late'), old)
  harness.receive(writeProgress({ revision: 9, numbers: [1] }), old)
  t.equal(watch.revision, 3)
})

t.test('credit is granted as batches are consumed, and never exceeds the limit', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k', fromRevision: 2 })
  harness.path!.take()
  const value = 'x'.repeat(50_000)
  for (let revision = 2; revision < 7; revision++) harness.receive(put(1, revision, 'k', value))
  t.notOk(harness.turnAsked && harness.path!.take().length > 0, 'nothing was taken')
  await watch.next()
  harness.turn()
  t.strictSame(harness.path!.take(), [], 'not yet worth a frame')
  await watch.next()
  harness.turn()
  t.strictSame(harness.path!.take().map(readControlFrame), [{ number: 1, amount: 2 * (64 + 1 + 50_000) }])
  harness.switchTo(new FakeConnection('n2'))
  t.match(harness.path!.take().map(asked), [{ after: 6, credit: aheadBytesMin - 3 * (64 + 1 + 50_000) }])
})

t.test('a refused watch reports a node without a leader, and tries again', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k', fromRevision: 5 })
  harness.path!.take()
  const refused = { number: 1, code: 'UNAVAILABLE', fate: 'not-applied', text: '', retryAfterMs: 100 } as const
  harness.refuse(refused, harness.path!)
  t.equal(harness.complaints, 1)
  harness.turn()
  t.strictSame(harness.path!.take(), [])
  harness.time.run(200)
  harness.turn()
  t.match(harness.path!.take().map(asked), [{ after: 4 }])
  harness.refuse({ ...refused, number: harness.lastNumber, code: 'BAD_REQUEST' }, harness.path!)
  await t.rejects(watch.next(), { code: 'BAD_REQUEST' })
  t.strictSame(await watch.next(), { done: true, value: undefined })
  t.strictSame(harness.openNumbers, [])
})

t.test('history that one node has compacted is requested from another one before the watch restarts', async t => {
  const compacted = { number: 1, code: 'COMPACTED', fate: 'not-applied', text: '', retryAfterMs: null } as const
  for (const lost of ['reset', 'throw'] as const) {
    const harness = new WatchClient()
    harness.other = new FakeConnection('n2')
    const { path, other } = harness as { readonly path: FakeConnection; readonly other: FakeConnection }
    const watch = harness.watch({ prefix: '', fromRevision: 5, lost })
    t.match(path.take().map(asked), [{ after: 4, failIfCompacted: true }])
    harness.refuse(compacted, path)
    harness.turn()
    t.strictSame(path.take(), [])
    t.match(other.take().map(asked), [{ after: 4, failIfCompacted: true }])
    harness.receive(put(1, 5, 'a', '1'), other)
    t.match(await watch.next(), { value: { revision: 5 } }, 'it has what was missing')
    harness.refuse(compacted, other)
    harness.turn()
    t.match(path.take().map(asked), [{ after: 5, failIfCompacted: true }], 'the first may have it by then')
    harness.refuse(compacted, path)
    harness.turn()
    if (lost === 'reset') {
      harness.turn()
      t.match(path.take().map(asked), [{ after: 5, failIfCompacted: false }], 'no node is left')
      harness.receive(page(1, 22, { b: '3' }, { anew: true }), path)
      t.match(await watch.next(), { value: { revision: 22, reset: true } })
      await watch.return()
    } else {
      await t.rejects(watch.next(), { code: 'COMPACTED' })
    }
    t.strictSame(harness.openNumbers, [])
  }
})

t.test('a watch continues at another node when one has corrupt data, and ends when both have', async t => {
  const corrupt = { number: 1, code: 'CORRUPT', fate: 'not-applied', text: '', retryAfterMs: null } as const
  const harness = new WatchClient()
  harness.other = new FakeConnection('n2')
  const { path, other } = harness as { readonly path: FakeConnection; readonly other: FakeConnection }
  const watch = harness.watch({ prefix: '', initial: true })
  path.take()
  harness.receive(page(1, 20, { a: '1' }, { last: false }), path)
  harness.refuse(corrupt, path)
  harness.turn()
  t.strictSame(path.take(), [])
  t.match(other.take().map(asked), [{ scan: { revision: 20, after: Buffer.from('a') } }])
  harness.receive(page(1, 20, { b: '2' }), other)
  t.match(await watch.next(), { value: { revision: 20, changes: [{ entry: { key: 'a' } }] } })
  t.match(await watch.next(), { value: { revision: 20, changes: [{ entry: { key: 'b' } }] } })
  t.match(await watch.next(), { value: { revision: 20, synced: true } })
  harness.refuse(corrupt, other)
  harness.turn()
  t.match(path.take().map(asked), [{ after: 20 }], 'the first one may be repaired by then')
  harness.refuse(corrupt, path)
  await t.rejects(watch.next(), { code: 'CORRUPT' })
})

t.test("without another node, a watch restarts, or ends with `lost: 'throw'`", async t => {
  const compacted = { code: 'COMPACTED', fate: 'not-applied', text: '', retryAfterMs: null } as const
  const harness = new WatchClient()
  const watch = harness.watch({ prefix: '', fromRevision: 5 })
  harness.path!.take()
  harness.refuse({ ...compacted, number: 1 }, harness.path!)
  harness.turn()
  t.ok(harness.turnAsked)
  harness.turn()
  t.match(harness.path!.take().map(asked), [{ after: 4, failIfCompacted: false }])
  await watch.return()

  const throwing = harness.watch({ prefix: '', fromRevision: 5, lost: 'throw' })
  harness.refuse({ ...compacted, number: 2 }, harness.path!)
  harness.turn()
  await t.rejects(throwing.next(), { code: 'COMPACTED' })
})

t.test('the transfer of the current entries resumes after the last key, or restarts', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ prefix: '', initial: true })
  t.match(harness.path!.take().map(asked), [{ initial: true, fresh: true, scan: null }])
  harness.receive(page(1, 20, { a: '1', b: '2' }, { last: false }))
  harness.switchTo(new FakeConnection('n2'))
  t.match(harness.path!.take().map(asked), [
    { initial: false, fresh: true, scan: { revision: 20, after: Buffer.from('b') } }
  ])
  harness.receive(page(1, 22, { b: '3' }, { anew: true }))
  harness.receive(put(1, 22, 'b', '3'))
  harness.receive(put(1, 23, 'c', '4'))
  const got = []
  for (let at = 0; at < 5; at++) got.push(((await watch.next()) as { readonly value: unknown }).value)
  t.match(got, [
    { revision: 20, changes: [{ entry: { key: 'a' } }, { entry: { key: 'b' } }] },
    { revision: 22, reset: true },
    { revision: 22, changes: [{ entry: { key: 'b', value: '3' } }] },
    { revision: 22, synced: true },
    { revision: 23, changes: [{ entry: { key: 'c' } }] }
  ])
})

t.test('`progress` batches come only on request, never twice in a row, and not before the start', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k', fromRevision: 10, progress: '1s' })
  t.match(harness.path!.take().map(asked), [{ progressMs: 1000, after: 9 }])
  for (const revision of [9, 11, 12]) harness.receive(writeProgress({ revision, numbers: [1] }))
  t.match(await watch.next(), { value: { revision: 12, progress: true, changes: [] } })
  const silent = harness.watch({ key: 'k', fromRevision: 10 })
  harness.receive(writeProgress({ revision: 15, numbers: [1, 2] }))
  t.equal(silent.revision, 15)
})

t.test('a watch ends with `break`, with its signal, and with a value that cannot be decoded', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k' })
  harness.path!.take()
  await watch.return()
  t.strictSame(
    harness.path!.take().map(frame => frame[4]),
    [clientFrameKind.cancel]
  )
  t.strictSame(await watch.next(), { done: true, value: undefined })
  const controller = new AbortController()
  const aborted = harness.watch({ key: 'k', signal: controller.signal })
  const waiting = aborted.next()
  controller.abort(new Error('enough'))
  await t.rejects(waiting, { message: 'enough' })
  const unread = harness.watch({ key: 'k', fromRevision: 1 }, json)
  harness.receive(put(harness.lastNumber, 5, 'k', '{'))
  await t.rejects(unread.next(), { code: 'BAD_REQUEST' })
  t.strictSame(harness.openNumbers, [])
})

t.test('`undecodable: skip` reports a key as deleted only if its new value cannot be decoded', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k', fromRevision: 5, previous: true, undecodable: 'skip' }, json)
  const receive = (kind: number, revision: number, value: string | null, previous: string): void => {
    const change = { kind, entry: entry('k', value, revision), previous: entry('k', previous, revision - 1) }
    harness.receive(writeEvents(revision, pack([packChange(change)]), [{ number: 1, positions: null }]))
  }
  receive(changeKind.put, 5, '1', '{')
  receive(changeKind.expired, 6, null, '{')
  receive(changeKind.put, 7, '{', '1')
  receive(changeKind.put, 8, '{', '{')
  const changes: unknown[] = []
  for (let at = 0; at < 4; at++) {
    changes.push(...((await watch.next()) as { readonly value: Batch<unknown> }).value.changes)
  }
  t.match(changes, [
    { type: 'put', entry: { value: 1 }, previous: null },
    { type: 'delete', previous: null, cause: 'expired', undecodable: undefined },
    { type: 'delete', undecodable: { code: 'BAD_REQUEST' } },
    { type: 'delete', undecodable: { code: 'BAD_REQUEST' } }
  ])
})

t.test('invalid options are rejected, including revision 0', async t => {
  const harness = new WatchClient()
  const bad: WatchOptions[] = [
    { fromRevision: 0 },
    { fromRevision: 1.5 },
    { key: '' },
    { key: 'k', prefix: 'p' },
    { prefix: 'p', from: 'a' },
    { from: 'b', to: 'a' },
    { from: 'b', to: 'b' },
    { filter: [] },
    { filter: ['puts' as never] },
    { lost: 'never' as never },
    { undecodable: 'maybe' as never },
    { progress: '-1s' },
    { since: 5 } as never
  ]
  for (const options of bad) t.throws(() => harness.watch(options), { code: 'BAD_REQUEST' }, JSON.stringify(options))
  const other = harness.watch({ key: 'k', fromRevision: 5, clusterId: 'another' })
  await t.rejects(other.next(), { code: 'BAD_REQUEST', message: /another/ })
  t.strictSame(harness.path!.take(), [])
})

t.test('a mirror starts complete, follows changes, and misses no deletion after compacted history', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ prefix: '', initial: true })
  const mirror = new LiveMirror<string>(watch)
  const whole = mirror.begin()
  harness.receive(page(1, 20, { a: '1', b: '2', '\u{10000}': 'high', '\uffff': 'low' }))
  await whole
  t.strictSame(
    Array.from(mirror, ({ key }) => key),
    ['a', 'b', '\uffff', '\u{10000}'],
    'in the order of their bytes'
  )
  const told: unknown[] = []
  t.throws(() => mirror.on('changed' as never, () => {}), { message: "the events are 'change' and 'error'" })
  mirror.on('change', (changes, revision) => {
    told.push([revision, ...changes.map(({ type, entry: { key } }) => `${type} ${key}`)])
  })
  harness.receive(put(1, 21, 'ab', '3'))
  const gone = packChange({ kind: 1, entry: entry('b', null, 22), previous: undefined })
  harness.receive(writeEvents(22, pack([gone]), [{ number: 1, positions: null }]))
  await microtasks()
  t.strictSame(told.splice(0), [
    [21, 'put ab'],
    [22, 'delete b']
  ])
  t.strictSame(
    Array.from(mirror.entries('a'), ({ key, value }) => [key, value]),
    [
      ['a', '1'],
      ['ab', '3']
    ]
  )
  harness.receive(page(1, 30, { ab: '9', c: '5' }, { anew: true }))
  await microtasks()
  t.strictSame(told, [[30, 'delete a', 'delete \uffff', 'delete \u{10000}', 'put ab', 'put c']])
  t.equal(mirror.size, 2)
  t.equal(mirror.revision, 30)
  t.equal(mirror.get('ab')?.value, '9')
  t.equal(mirror.get('a'), null)
  const [one, other] = [Uint8Array.of(0xfe), Uint8Array.of(0xff)]
  const both = [one, other].map(key => {
    return packChange({ kind: 0, entry: { ...entry('', 'x', 31), key }, previous: undefined })
  })
  harness.receive(writeEvents(31, pack(both), [{ number: 1, positions: null }]))
  const last = packChange({ kind: 1, entry: { ...entry('', null, 32), key: one }, previous: undefined })
  harness.receive(writeEvents(32, pack([last]), [{ number: 1, positions: null }]))
  await microtasks()
  t.strictSame(
    Array.from(mirror, ({ keyBytes }) => keyBytes),
    [undefined, undefined, other],
    'keys that are no text'
  )
  await mirror.close()
  t.equal(mirror.failure, null)
})

t.test('`ready` resolves with the revision from which nothing is missed', async t => {
  const harness = new WatchClient()
  const watch = harness.watch({ key: 'k' })
  const ready = watch.ready()
  t.equal(harness.watches.firstPending, harness.watches.lastStarted, 'writes that are called now have to wait')
  harness.receive(writeProgress({ revision: 7, numbers: [1] }))
  t.equal(await ready, 7)
  t.equal(await watch.ready(), 7)
  t.equal(harness.watches.firstPending, Number.POSITIVE_INFINITY)
  t.equal(await harness.watch({ key: 'k', fromRevision: 5 }).ready(), 4, 'it is known')
  const whole = harness.watch({ key: 'k', initial: true })
  const filled = whole.ready()
  harness.receive(page(harness.lastNumber, 9, { k: '1' }))
  t.equal(await filled, 9)
  const ended = harness.watch({ key: 'k' })
  const never = ended.ready()
  ended.fail(new Error('enough'))
  await t.rejects(never, { message: 'enough' })
  await t.rejects(ended.ready(), { message: 'enough' })
  const returned = harness.watch({ key: 'k' })
  await returned.return()
  await t.rejects(returned.ready(), { code: 'STOPPED' })
})

t.test('a mirror reports a value that it cannot decode, and stops or goes on without it', async t => {
  const harness = new WatchClient()
  const mirrorOf = async (options: WatchOptions, entries: Record<string, string>): Promise<LiveMirror<unknown>> => {
    const watch = harness.watch({ prefix: '', initial: true, ...options }, json)
    const mirror = new LiveMirror<unknown>(watch)
    const whole = mirror.begin()
    harness.receive(page(harness.lastNumber, 20, entries))
    await whole
    return mirror
  }
  const strict = await mirrorOf({}, { a: '1' })
  const told: unknown[] = []
  strict.on('error', error => told.push(error))
  harness.receive(put(1, 21, 'b', 'oops'))
  await microtasks()
  t.match(told, [{ code: 'BAD_REQUEST', message: /'b' cannot be decoded/ }])
  t.equal(told[0], strict.failure)
  strict.on('error', error => told.push(error))
  t.equal(told[1], strict.failure, 'also if the listener comes late')

  const lenient = await mirrorOf({ undecodable: 'skip' }, { a: '1', b: 'oops' })
  const errors: unknown[] = []
  lenient.on('error', error => errors.push(error))
  t.match(errors, [{ code: 'BAD_REQUEST', message: /'b'/ }])
  const changes: string[] = []
  lenient.on('change', each => changes.push(...each.map(({ type, entry }) => `${type} ${entry.key}`)))
  harness.receive(put(2, 22, 'a', '{'))
  harness.receive(put(2, 23, 'b', '2'))
  await microtasks()
  t.match(errors[1], { message: /'a'/ })
  t.same([lenient.get('a'), lenient.get('b')?.value, lenient.failure], [null, 2, null])
  t.same(changes, ['delete a', 'put b'])
})

t.test('after `return` a watch is at its end, also if it has failed before', async t => {
  const client = new WatchClient()
  const watch = client.watch({ prefix: '', fromRevision: 2 })
  client.receive(put(1, 2, 'a', '1'))
  client.refuse(
    { number: 1, code: 'PERMISSION_DENIED', fate: 'not-applied', text: 'no', retryAfterMs: null },
    client.path!
  )
  await watch.return()
  t.same(await watch.next(), { done: true, value: undefined })
})
