// What clients of etcd rely on in watches: ids, order, compaction, long responses and progress.
import { type Test, t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import {
  eventType,
  type WatchCreateRequest,
  type WatchResponse,
  watchRequest,
  watchResponse
} from '../../lib/etcd/wire/messages.ts'
import { bytes, startEtcdNode, textOf } from './etcd-node.ts'

const { store, client } = await startEtcdNode(t)
const { db } = store

const below = (prefix: string) => ({ key: bytes(`${prefix}/`), rangeEnd: bytes(`${prefix}0`) })
const valuesOf = ({ events }: WatchResponse): string[] => events.map(({ kv }) => Buffer.from(kv!.value!).toString())

function open(t: Test, ...requests: readonly Partial<WatchCreateRequest>[]) {
  const watches = client.stream('Watch/Watch', [watchRequest, watchResponse])
  t.teardown(() => watches.cancel())
  for (const create of requests) watches.send({ create })
  return watches
}

t.test('requests are answered in order, refused ones included', async t => {
  const key = bytes('a')
  const watches = open(
    t,
    { key },
    { key, watchId: 5 },
    { key, watchId: 5 },
    { key: bytes('b'), rangeEnd: key },
    { key: Buffer.alloc(8_193, 'k') },
    { key, startRevision: 2 ** 60 },
    { key }
  )
  t.match(await watches.next(), { watchId: 0, created: true, canceled: false })
  t.match(await watches.next(), { watchId: 5, created: true, canceled: false })
  const refused = { watchId: -1, created: true, canceled: true }
  t.match(await watches.next(), { ...refused, cancelReason: /duplicate watch ID/ })
  t.match(await watches.next(), { ...refused, cancelReason: /range is empty/ })
  t.match(await watches.next(), { ...refused, cancelReason: /too large/ })
  t.match(await watches.next(), { ...refused, cancelReason: /too high/ })
  t.match(await watches.next(), { watchId: 1, created: true, canceled: false })
  watches.send({ cancel: { watchId: 77 } })
  watches.send({ cancel: { watchId: 5 } })
  t.match(await watches.next(), { watchId: 5, created: false, canceled: true })
})

t.test('the id of a watch is free again as soon as that is cancelled', async t => {
  const key = bytes('r')
  const watches = open(t, { key, watchId: 5 })
  watches.send({ cancel: { watchId: 5 } })
  watches.send({ create: { key, watchId: 5 } })
  t.match(await watches.next(), { watchId: 5, created: true, canceled: false })
  t.match(await watches.next(), { watchId: 5, created: false, canceled: true })
  t.match(await watches.next(), { watchId: 5, created: true, canceled: false })
  await db.put('r', '1')
  t.match(await watches.next(), { watchId: 5, events: { length: 1 } })
})

t.test('the revision in a refusal is the first that can be watched', async t => {
  await db.put('c/1', 'old')
  const [{ revision }] = await Promise.all([db.put('c/2', 'kept'), db.put('c/3', 'new')])
  await db.cluster.compact(revision)
  const watches = open(t, { ...below('c'), startRevision: revision - 1 })
  t.match(await watches.next(), { created: true, canceled: false })
  t.match(await watches.next(), { canceled: true, compactRevision: revision, watchId: 0 })
  watches.send({ create: { ...below('c'), startRevision: revision } })
  t.match(await watches.next(), { created: true, canceled: false })
  const seen: string[] = []
  while (seen.length < 2) seen.push(...valuesOf(await watches.next()))
  t.strictSame(seen, ['kept', 'new'])
  watches.send({ create: { ...below('c'), startRevision: -1 } })
  t.match(await watches.next(), { watchId: -1, created: true, canceled: true, cancelReason: /compacted/ })
})

t.test('a watch from the compaction revision gets its deletions too, in the order of the transaction', async t => {
  const { store, client } = await startEtcdNode(t)
  for (const key of ['d', 'd/gone', 'd0']) await store.db.put(key, 'old')
  const changes = [op.put('d/z', '1'), op.delete('d'), op.delete('d/gone'), op.delete('d0'), op.put('d/a', '2')]
  const txn = store.db.txn().then(...changes)
  // The put shares the record of the transaction, so no flush can end at the revision and release its part of the log.
  const [{ revision }] = await Promise.all([txn.commit(), store.db.put('later', '3')])
  await store.db.cluster.compact(revision)
  const eventsOf = async (request: Partial<WatchCreateRequest>): Promise<string[]> => {
    const watches = client.stream('Watch/Watch', [watchRequest, watchResponse])
    watches.send({ create: { ...request, startRevision: revision } })
    await watches.next()
    const { events } = await watches.next()
    watches.cancel()
    for (const { kv } of events) t.equal(kv!.modRevision, revision)
    return events.map(({ type, kv }) => `${type === eventType.delete ? 'delete' : 'put'} ${textOf(kv!.key)}`)
  }
  t.strictSame(await eventsOf({ ...below('d'), prevKv: true }), ['put d/z', 'delete d/gone', 'put d/a'])
  t.strictSame(await eventsOf({ key: bytes('d') }), ['delete d'])
  t.strictSame(await eventsOf({ ...below('d'), filters: [0] }), ['delete d/gone'])
  t.strictSame(await eventsOf({ ...below('d'), filters: [1] }), ['put d/z', 'put d/a'])
})

t.test('a watch that catches up gets many revisions in one response', async t => {
  const { revision } = await db.put('m/0', '0')
  for (let number = 1; number < 300; number++) await db.put(`m/${number}`, String(number))
  const watches = open(t, { ...below('m'), startRevision: revision })
  await watches.next()
  let responses = 0
  const seen: string[] = []
  while (seen.length < 300) {
    const response = await watches.next()
    responses++
    t.ok(response.header!.revision! >= response.events.at(-1)!.kv!.modRevision!)
    seen.push(...valuesOf(response))
  }
  t.strictSame(
    seen,
    Array.from({ length: 300 }, (_, at) => String(at))
  )
  t.ok(responses <= 30, `${responses} responses`)
})

t.test('a revision is split only on request, and all parts but the last are marked', async t => {
  const whole = open(t, below('f'))
  const inParts = open(t, { ...below('f'), fragment: true })
  await whole.next()
  await inParts.next()
  await db
    .txn()
    .then(...[1, 2, 3].map(number => op.put(`f/${number}`, 'x'.repeat(520_000))))
    .commit()
  t.match(await whole.next(), { fragment: false, events: { length: 3 } })
  t.match(await inParts.next(), { fragment: true, events: { length: 2 } })
  t.match(await inParts.next(), { fragment: false, events: { length: 1 } })
})

t.test('progress is reported while others write, and never before the events that it covers', async t => {
  const watches = open(t, { ...below('p'), progressNotify: true }, { key: bytes('q') })
  await watches.next()
  await watches.next()
  const stop = new AbortController()
  const writes = (async () => {
    for (let number = 0; !stop.signal.aborted; number++)
      await db.put(number % 50 === 0 ? 'p/1' : 'elsewhere', String(number))
  })()
  const asking = setInterval(() => watches.send({ progress: {} }), 20)
  let notices = 0
  let reached = 0
  while (notices < 5) {
    const { header, events, watchId } = await watches.next()
    if (events.length > 0) {
      if (events[0]!.kv!.modRevision! <= reached) t.fail('an event after the progress that covers it')
      continue
    }
    t.equal(watchId, -1)
    t.ok(header!.revision! >= reached && header!.revision! > 0)
    reached = header!.revision!
    notices++
  }
  clearInterval(asking)
  stop.abort()
  await writes
})

t.test('watches from a future revision, of all keys, and without events', async t => {
  const { revision } = await db.put('x', '0')
  const watches = open(
    t,
    { ...below('y'), startRevision: revision + 3 },
    { key: new Uint8Array(0), rangeEnd: new Uint8Array(1), startRevision: revision + 1, watchId: 8 },
    { ...below('y'), filters: [0, 1], watchId: 9 }
  )
  for (let at = 0; at < 3; at++) t.match(await watches.next(), { created: true, canceled: false })
  watches.send({ progress: {} })
  const seen: [number, string][] = []
  for (const value of ['1', '2', '3']) await db.put('y/1', value)
  while (seen.length < 4) {
    const response = await watches.next()
    if (response.watchId === -1) t.ok(response.header!.revision! >= revision + 3, 'no progress before the start')
    else for (const value of valuesOf(response)) seen.push([response.watchId, value])
  }
  t.strictSame(
    seen.toSorted((a, b) => a[0] - b[0] || a[1].localeCompare(b[1])),
    [
      [0, '3'],
      [8, '1'],
      [8, '2'],
      [8, '3']
    ]
  )
})

t.test('a client that needs a leader is served while there is one', async t => {
  const needy = new GrpcClient(`http://${store.address}`)
  t.teardown(() => needy.close())
  needy.metadata = { hasleader: 'true' }
  const watches = needy.stream('Watch/Watch', [watchRequest, watchResponse])
  watches.send({ create: { key: bytes('l') } })
  t.match(await watches.next(), { created: true })
  await db.put('l', '1')
  t.strictSame(valuesOf(await watches.next()), ['1'])
  watches.cancel()
})
