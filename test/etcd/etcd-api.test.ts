// etcd's API as its clients see it, on the port of a node.
import { on, once } from 'node:events'
import { request } from 'node:http'
import { t } from 'tap'
import { WebSocket } from 'ws'
import * as messages from '../../lib/etcd/wire/messages.ts'

import { bytes, startEtcdNode, textOf } from './etcd-node.ts'

const { store, client } = await startEtcdNode(t)

const { rangeRequest, rangeResponse, putRequest, putResponse, deleteRequest, deleteResponse } = messages
const { txnRequest, txnResponse, watchRequest, watchResponse, nothing } = messages

const put = (key: string, value: string, options: Partial<messages.PutRequest> = {}) =>
  client.call('KV/Put', [putRequest, putResponse], { key: bytes(key), value: bytes(value), ...options })
const range = (key: string, rangeEnd = '', options: Partial<messages.RangeRequest> = {}) =>
  client.call('KV/Range', [rangeRequest, rangeResponse], { key: bytes(key), rangeEnd: bytes(rangeEnd), ...options })
const keysOf = ({ kvs }: messages.ValueOf<typeof rangeResponse>): string[] => kvs.map(({ key }) => textOf(key))
const valueOf = (response: Partial<messages.ResponseOp> | undefined) => textOf(response?.range?.kvs?.[0]?.value)
const txn = (request: Partial<messages.TxnRequest>) => client.call('KV/Txn', [txnRequest, txnResponse], request)
const remove = (key: string, rangeEnd = '', prevKv = false) =>
  client.call('KV/DeleteRange', [deleteRequest, deleteResponse], { key: bytes(key), rangeEnd: bytes(rangeEnd), prevKv })

t.test('puts and ranges: revisions, bounds, limits, sorting, filters and the past', async t => {
  const first = await put('r/a', '3')
  const { revision } = first.header as messages.Header
  await put('r/b', '1')
  const third = await put('r/c', '2')
  t.equal(third.header!.revision, revision + 2)
  t.strictSame(keysOf(await range('r/a')), ['r/a'])
  t.strictSame(keysOf(await range('r/', 'r0')), ['r/a', 'r/b', 'r/c'])
  t.strictSame(keysOf(await range('r/b', '\0', { limit: 2 })), ['r/b', 'r/c'])
  t.strictSame(keysOf(await range('r/c', 'r/a')), [])
  const cut = await range('r/', 'r0', { limit: 2, keysOnly: true })
  t.match(cut, { more: true, count: 3 })
  t.equal(cut.kvs[0]!.value!.length, 0)
  t.match(await range('r/', 'r0', { countOnly: true }), { kvs: [], more: false, count: 3 })
  t.strictSame(keysOf(await range('r/', 'r0', { sortOrder: 2 })), ['r/c', 'r/b', 'r/a'])
  t.strictSame(keysOf(await range('r/', 'r0', { sortTarget: 4, limit: 2 })), ['r/b', 'r/c'])
  t.strictSame(keysOf(await range('r/', 'r0', { minModRevision: revision + 1 })), ['r/b', 'r/c'])
  const past = await range('r/', 'r0', { revision })
  t.strictSame(keysOf(past), ['r/a'])
  t.equal(past.header!.revision, revision + 2, 'the header has the present revision')
  await t.rejects(range('r/a', '', { revision: revision + 100 }), { code: 11, message: /future revision/ })
  await t.rejects(range(''), { code: 3, message: 'etcdserver: key is not provided' })
})

t.test('a range is streamed in parts, and the last one has the header and the count', async t => {
  const value = 'x'.repeat(600_000)
  for (const key of ['s/a', 's/b', 's/c']) await put(key, value)
  const read = async (options: Partial<messages.RangeRequest>) => {
    const stream = client.stream('KV/RangeStream', [rangeRequest, messages.rangeStreamResponse])
    stream.send({ key: bytes('s/'), rangeEnd: bytes('s0'), ...options })
    const pieces: Partial<messages.ValueOf<typeof rangeResponse>>[] = []
    for (;;) {
      const piece = (await stream.next()).rangeResponse!
      pieces.push(piece)
      if (piece.header) return pieces
    }
  }
  const whole = await read({})
  t.match(
    whole.map(({ kvs }) => kvs!.length),
    [1, 1, 1]
  )
  t.match(whole.at(-1), { header: { revision: store.status().revision }, more: false, count: 3 })
  t.match(await read({ limit: 1 }), [{ more: true, count: 3 }])
  t.match(await read({ countOnly: true }), [{ kvs: [], count: 3 }])
  await t.rejects(read({ sortTarget: 4 }), { code: 12 })
})

t.test('puts keep the value or the lease on request', async t => {
  const { id } = await client.call('Lease/LeaseGrant', [messages.grantRequest, messages.grantResponse], { ttl: 60 })
  await put('p', 'one', { lease: id })
  const changed = await put('p', 'two', { ignoreLease: true, prevKv: true })
  t.equal(textOf(changed.prevKv!.value), 'one')
  t.match((await range('p')).kvs[0], { lease: id, version: 2 })
  await put('p', '', { ignoreValue: true })
  const [kv] = (await range('p')).kvs
  t.equal(textOf(kv!.value), 'two')
  t.equal(kv!.lease, 0n)
  await t.rejects(put('absent', 'x', { ignoreLease: true }), { code: 3, message: 'etcdserver: key not found' })
})

t.test('puts of the same moment each get their previous value, large ones too', async t => {
  const keys = Array.from({ length: 20 }, (_, at) => `large/${at}`)
  const value = 'x'.repeat(300_000)
  for (const key of keys) await put(key, value + key)
  const replaced = await Promise.all(keys.map(key => put(key, 'small', { prevKv: true })))
  t.ok(replaced.every(({ prevKv }, at) => textOf(prevKv?.value) === value + keys[at]))
  t.match(await put('large/new', 'x', { prevKv: true }), { prevKv: null })
})

t.test('deletes answer with the number and the previous entries', async t => {
  await Promise.all([put('d/1', 'a'), put('d/2', 'b'), put('d/3', 'c')])
  const one = await remove('d/1', '', true)
  t.match(one, { deleted: 1 })
  t.strictSame(
    one.prevKvs.map(({ value }) => textOf(value)),
    ['a']
  )
  const rest = await remove('d/', 'd0', true)
  t.strictSame(
    rest.prevKvs.map(({ key }) => textOf(key)),
    ['d/2', 'd/3']
  )
  const none = await remove('d/', 'd0')
  t.equal(none.deleted, 0)
  t.equal(none.header!.revision, rest.header!.revision)
})

t.test('transactions compare, branch, nest and refuse a key that is written twice', async t => {
  const key = bytes('t/1')
  const create = {
    compare: [{ target: 1, key }],
    success: [{ put: { key, value: bytes('x') } }],
    failure: [{ range: { key } }]
  }
  const made = await txn(create)
  t.equal(made.succeeded, true)
  const found = await txn(create)
  t.equal(found.succeeded, false)
  t.equal(textOf(found.responses[0]!.range!.kvs![0]!.value), 'x')
  const nested = await txn({
    success: [
      { range: { key: bytes('t/'), rangeEnd: bytes('t0'), limit: 1 } },
      { txn: { compare: [{ target: 3, key, value: bytes('x') }], success: [{ deleteRange: { key, prevKv: true } }] } }
    ]
  })
  const [read, inner] = nested.responses
  t.equal(read!.range!.header!.revision, nested.header!.revision! - 1, 'before the first write')
  t.match(inner!.txn, { succeeded: true, responses: [{ deleteRange: { deleted: 1 } }] })
  const absent = await txn({ compare: [{ target: 3, result: 3, key, value: bytes('x') }] })
  t.equal(absent.succeeded, false, 'the value of an absent key differs from nothing')
  const twice = [{ put: { key } }, { deleteRange: { key: bytes('t/'), rangeEnd: bytes('t0') } }]
  await t.rejects(txn({ failure: twice }), { code: 3, message: 'etcdserver: duplicate key given in txn request' })
  const many = Array.from({ length: 129 }, (_, at) => ({ put: { key: bytes(`t/${at}`) } }))
  await t.rejects(txn({ success: many }), { code: 3, message: 'etcdserver: too many operations in txn request' })
})

t.test('a transaction reads earlier revisions, and is refused if one of them is compacted', async t => {
  const [key, other] = [bytes('p/1'), bytes('p/2')]
  const { header } = await put('p/1', 'old')
  const revision = header!.revision!
  await put('p/1', 'new')
  const past = (at: number) => ({ range: { key, rangeEnd: bytes('p0'), revision: at } })
  const write = { put: { key: other, value: bytes('x') } }
  const { responses, header: after } = await txn({
    success: [past(revision), write, { txn: { success: [past(revision)] } }]
  })
  t.strictSame(valueOf(responses[0]), 'old')
  t.strictSame(valueOf(responses[2]!.txn!.responses![0]), 'old')
  t.equal(responses[0]!.range!.header!.revision, after!.revision! - 1)
  const present = await txn({ success: [past(-1)] })
  t.equal(valueOf(present.responses[0]), 'new', 'until the first compaction')
  const unnamed = { range: { revision: revision + 1_000 } }
  await t.rejects(txn({ failure: [unnamed] }), { code: 3, message: 'etcdserver: key is not provided' })
  const exists = [{ target: 1, result: 1, key }]
  const future = past(revision + 1_000)
  const nested = { txn: { compare: exists, success: [future], failure: [past(revision)] } }
  const taken = await txn({ compare: exists, success: [write], failure: [nested] })
  t.ok(taken.succeeded, 'the other branch does not count')
  const refused = { code: 11, message: 'etcdserver: mvcc: required revision is a future revision' }
  await t.rejects(txn({ success: [write, nested] }), refused)
  t.equal((await range('p/2')).header!.revision, taken.header!.revision, 'nothing is written')
})

t.test('leases: granted, renewed, listed, and revoked with their keys', async t => {
  const { grantRequest, grantResponse, leaseRequest, headerOnly, leasesResponse } = messages
  const { id, ttl } = await client.call('Lease/LeaseGrant', [grantRequest, grantResponse], { ttl: 30 })
  t.equal(ttl, 30)
  await put('l', 'x', { lease: id })
  const renewals = client.stream('Lease/LeaseKeepAlive', [leaseRequest, messages.keepAliveResponse])
  renewals.send({ id })
  t.match(await renewals.next(), { id, ttl: 30 })
  renewals.send({ id: 12_345n })
  t.match(await renewals.next(), { id: 12_345, ttl: 0 })
  renewals.end()
  await t.rejects(renewals.next(), { code: 0 })
  const asks = [messages.timeToLiveRequest, messages.timeToLiveResponse] as const
  const state = await client.call('Lease/LeaseTimeToLive', asks, { id, keys: true })
  t.match(state, { grantedTtl: 30 })
  t.strictSame(state.keys.map(textOf), ['l'])
  const { leases } = await client.call('Lease/LeaseLeases', [nothing, leasesResponse], {})
  t.ok(leases.some(lease => lease.id === id))
  await client.call('Lease/LeaseRevoke', [leaseRequest, headerOnly], { id })
  t.strictSame(keysOf(await range('l')), [])
  t.match(await client.call('Lease/LeaseTimeToLive', asks, { id }), { ttl: -1 })
  const gone = { code: 5, message: 'etcdserver: requested lease not found' }
  await t.rejects(client.call('Lease/LeaseRevoke', [leaseRequest, headerOnly], { id }), gone)
  await t.rejects(put('l', 'x', { lease: id }), gone)
})

t.test('watches of one stream: created, events, the past in few responses, progress and cancel', async t => {
  const { header } = await put('w/a', '1')
  const watches = client.stream('Watch/Watch', [watchRequest, watchResponse])
  const keys = { key: bytes('w/'), rangeEnd: bytes('w0') }
  watches.send({ create: { ...keys, prevKv: true } })
  t.match(await watches.next(), { watchId: 0, created: true, events: [] })
  await put('w/a', '2')
  const changed = await watches.next()
  t.equal(textOf(changed.events[0]!.kv!.value), '2')
  t.equal(textOf(changed.events[0]!.prevKv!.value), '1')
  t.equal(changed.events[0]!.kv!.modRevision, changed.header!.revision)
  await remove('w/a')
  t.match((await watches.next()).events, [{ type: 1, kv: { version: 0 } }])
  watches.send({ create: { ...keys, startRevision: header!.revision!, filters: [1], watchId: 7 } })
  t.match(await watches.next(), { watchId: 7, created: true })
  const values: string[] = []
  while (values.length < 2) values.push(...(await watches.next()).events.map(({ kv }) => textOf(kv!.value)))
  t.strictSame(values, ['1', '2'])
  watches.send({ progress: {} })
  const level = await watches.next()
  t.match(level, { watchId: -1, events: [] })
  t.equal(level.header!.revision, store.status().revision)
  watches.send({ cancel: { watchId: 7 } })
  t.match(await watches.next(), { watchId: 7, canceled: true })
  watches.send({ create: { key: bytes('b'), rangeEnd: bytes('a') } })
  t.match(await watches.next(), { watchId: -1, created: true, canceled: true })
  watches.cancel()
})

t.test('compacted revisions are refused, and a watch reports the first one that it can start from', async t => {
  await put('c', '1')
  const { header } = await put('c', '2')
  const revision = header!.revision!
  const compact = () => client.call('KV/Compact', [messages.compactRequest, messages.headerOnly], { revision })
  await compact()
  await t.rejects(compact(), { code: 11, message: 'etcdserver: mvcc: required revision has been compacted' })
  await t.rejects(range('c', '', { revision: revision - 1 }), { code: 11 })
  const watches = client.stream('Watch/Watch', [watchRequest, watchResponse])
  watches.send({ create: { key: bytes('c'), startRevision: 1 } })
  t.match(await watches.next(), { watchId: 0, created: true, canceled: false })
  const refused = await watches.next()
  t.match(refused, { watchId: 0, canceled: true })
  watches.send({ create: { key: bytes('c'), startRevision: refused.compactRevision } })
  t.match(await watches.next(), { created: true, canceled: false })
  await put('c', '3')
  const events: string[] = []
  while (events.at(-1) !== '3') events.push(...(await watches.next()).events.map(({ kv }) => textOf(kv!.value)))
  watches.cancel()
})

t.test('the node reports its status and the members', async t => {
  const status = await client.call('Maintenance/Status', [nothing, messages.statusResponse], {})
  const { members } = await client.call('Cluster/MemberList', [nothing, messages.memberListResponse], {})
  t.equal(status.leader, members[0]!.id)
  t.match(members, [{ name: 'n1', isLearner: false }])
})

t.test('JSON clients have the same calls: numbers as text, bytes as base64, defaults left out', async t => {
  const ask = async (path: string, body: object): Promise<[number, Record<string, unknown>]> => {
    const response = await fetch(`http://${store.address}${path}`, { method: 'POST', body: JSON.stringify(body) })
    return [response.status, (await response.json()) as Record<string, unknown>]
  }
  const key = Buffer.from('j/1').toString('base64')
  const value = Buffer.from('x').toString('base64')
  const create = {
    compare: [{ target: 'CREATE', key, create_revision: '0' }],
    success: [{ requestPut: { key, value } }]
  }
  const [status, made] = await ask('/v3/kv/txn', create)
  t.equal(status, 200)
  t.match(made, { succeeded: true, responses: [{ response_put: Object }] })
  const [, found] = await ask('/v3/kv/range', { key, range_end: 'ajA=', sort_order: 'DESCEND' })
  t.match(found, { kvs: [{ key, value, version: '1' }], count: '1', header: { revision: /^\d+$/ } })
  t.notOk('more' in found)
  t.match(await ask('/v3/kv/range', {}), [400, { code: 3, error: 'etcdserver: key is not provided' }])
  t.match(await ask('/v3/kv/range', { key: 7 }), [400, { error: /key must be base64/ }])
  t.match(await ask('/v3/auth/user/add', {}), [400, { error: 'etcdserver: user name is empty' }])
  t.match(await ask('/v3/kv/rangestream', {}), [404, { code: 5 }])
  t.match(await ask('/v3/lease/timetolive', { ID: '7' }), [200, { ID: '7', TTL: '-1' }])
  const [, { hash, hash_revision: hashed }] = await ask('/v3/maintenance/hashkv', {})
  t.match([hash, hashed], [Number, String], 'only numbers of 64 bits are text')
  const left = new AbortController()
  const body = JSON.stringify({ create_request: { key } })
  const watch = await fetch(`http://${store.address}/v3/watch`, { method: 'POST', body, signal: left.signal })
  const lines = watch.body!.pipeThrough(new TextDecoderStream()).getReader()
  t.match(JSON.parse((await lines.read()).value!), { result: { created: true } })
  await remove('j/1')
  t.match(JSON.parse((await lines.read()).value!), { result: { events: [{ type: 'DELETE', kv: { key } }] } })
  left.abort()
  t.match(await (await fetch(`http://${store.address}/version`)).json(), { etcdserver: /^3\.5\./ })
})

t.test('JSON clients can send lease ids of 63 bits as numbers', async t => {
  const ask = async (path: string, body: string): Promise<unknown> => {
    return (await fetch(`http://${store.address}/v3/${path}`, { method: 'POST', body })).json()
  }
  const id = '7587862094632239123'
  t.match(await ask('lease/grant', `{"TTL": 60, "ID": ${id}}`), { ID: id })
  t.match(await ask('lease/keepalive', `{"ID":${id}}`), { result: { ID: id, TTL: '60' } })
  await ask('kv/put', `{"key": "bGVhc2Vk", "value": "eA==", "lease": ${id}}`)
  t.equal((await range('leased')).kvs[0]!.lease, BigInt(id))
  t.match(await ask('lease/grant', '{"TTL": 60, "ID": 9223372036854775808}'), { error: /ID must be .* 64 bits/ })
})

t.test('transactions can be nested as deep as in etcd, and stay atomic', async t => {
  const ask = async (body: unknown): Promise<any> => {
    return (await fetch(`http://${store.address}/v3/kv/txn`, { method: 'POST', body: JSON.stringify(body) })).json()
  }
  const [count, log] = ['deep/count', 'deep/log'].map(key => Buffer.from(key).toString('base64'))
  /** The innermost one writes. Every second one continues where its comparison does not hold. */
  const nest = (levels: number, step: object, holds: object): object => {
    let request: { request_txn?: object } = step
    for (let level = 0; level < levels; level++) {
      const compare = level % 2 === 0 ? [holds] : [{ key: log, target: 'VERSION', result: 'GREATER', version: 1_000 }]
      const branch = level % 2 === 0 ? 'success' : 'failure'
      request = { request_txn: { compare, [branch]: [request] } }
    }
    return request.request_txn!
  }
  const add = async (): Promise<void> => {
    for (;;) {
      const {
        kvs: [found]
      } = await range('deep/count')
      const value = Buffer.from(String(Number(textOf(found?.value)) + 1)).toString('base64')
      const holds = { key: count, target: 'MOD', result: 'EQUAL', mod_revision: found?.modRevision ?? 0 }
      const { succeeded } = await ask(nest(13, { request_put: { key: count, value } }, holds))
      if (succeeded === true) return
    }
  }
  await Promise.all(Array.from({ length: 8 }, add))
  t.equal(textOf((await range('deep/count')).kvs[0]!.value), '8', 'no write is lost')
  const any = { key: count, target: 'VERSION', result: 'GREATER', version: 0 }
  let answer = await ask(nest(127, { request_range: { key: count } }, any))
  for (let level = 0; level < 126; level++) answer = answer.responses[0].response_txn
  t.match(answer.responses[0].response_range, { kvs: [{ version: '8' }] })
  t.match(await ask(nest(129, { request_range: { key: count } }, any)), { message: /too many operations/ })
})

t.test('WebSockets carry the calls with JSON, one message each', async t => {
  const open = async (path: string, headers = {}): Promise<readonly [WebSocket, () => Promise<unknown>]> => {
    const socket = new WebSocket(`ws://${store.address}/v3/${path}`, { headers })
    const messages = on(socket, 'message')
    await once(socket, 'open')
    t.teardown(() => socket.close())
    return [socket, async () => JSON.parse(String(((await messages.next()).value as unknown[])[0]))]
  }
  const key = Buffer.from('w/1').toString('base64')
  const [watch, next] = await open('watch', { host: 'etcd.internal' })
  watch.send(JSON.stringify({ create_request: { key } }))
  t.match(await next(), { result: { created: true } })
  watch.send(JSON.stringify({ create_request: { key, filters: ['NOPUT'] } }))
  t.match(await next(), { result: { created: true, watch_id: '1' } })
  // As clients of etcd's gateway may write it.
  const [put, answer] = await open('kv/put?method=POST')
  put.send(JSON.stringify({ key, value: key }))
  t.match(await answer(), { header: Object })
  await once(put, 'close')
  t.match(await next(), { result: { events: [{ kv: { key } }] } })
  watch.send('{')
  t.match(await next(), { error: { code: 3, message: /malformed JSON/ } })
  await once(watch, 'close')
  const [range, refusal] = await open('kv/range')
  range.send('{}')
  t.match(await refusal(), { code: 3, message: 'etcdserver: key is not provided' })
  const page = new WebSocket(`ws://${store.address}/v3/watch`, { headers: { origin: 'http://page.example' } })
  t.match(await once(page, 'unexpected-response'), [Object, { statusCode: 403 }])
  page.on('error', () => {}).terminate()
})

t.test('JSON clients may use any name of the host, and web pages may not', async t => {
  const ask = (headers: Readonly<Record<string, string>>, path = '/v3/kv/range'): Promise<number> =>
    new Promise((resolve, reject) => {
      const [host, port] = store.address.split(':')
      request({ host, port, path, method: 'POST', headers }, response => resolve(response.resume().statusCode!))
        .on('error', reject)
        .end('{"key":"YQ=="}')
    })
  t.equal(await ask({ host: 'etcd.internal:2379' }), 200)
  t.equal(await ask({ host: 'etcd.internal' }, '/v3beta/kv/range'), 200)
  // After DNS rebinding, both headers have the name of the page.
  t.equal(await ask({ host: 'page.example', origin: 'http://page.example' }), 403)
  t.equal(await ask({ host: 'page.example', origin: 'null' }), 403)
  t.equal(await ask({ host: 'etcd.internal' }, '/v1/kv/a'), 403)
})

t.test('an unknown method is reported, and HTTP/1.1 and WebSocket clients share the port', async t => {
  await t.rejects(client.call('KV/Unknown', [nothing, nothing], {}), { code: 12, message: /does not implement/ })
  const login = [messages.authenticateRequest, messages.authenticateResponse] as const
  const text = 'etcdserver: authentication is not enabled'
  await t.rejects(client.call('Auth/Authenticate', login, { name: 'a' }), { code: 9, message: text })
  await t.rejects(client.call('KV/toString', [nothing, nothing], {}), { code: 12 })
  t.equal((await fetch(`http://${store.address}/readyz`)).status, 200)
  const response = await fetch(`http://${store.address}/v1/kv/h`, { method: 'PUT', body: 'x' })
  t.equal(response.status, 200)
  t.equal((await store.db.get('h'))?.value, 'x')
})
