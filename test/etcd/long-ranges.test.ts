// Ranges whose response has several parts, and the memory that such responses may take.
import { t } from 'tap'
import { ProtobufParts, ResponseParts, responseLimit } from '../../lib/etcd/response-parts.ts'
import {
  type RangeRequest,
  type RequestOp,
  rangeRequest,
  rangeResponse,
  txnRequest,
  txnResponse
} from '../../lib/etcd/wire/messages.ts'
import { bytes, startEtcdNode, textOf } from './etcd-node.ts'

t.test('long ranges are complete: in order, sorted, with a limit, and as JSON', async t => {
  const { store, client } = await startEtcdNode(t)
  const keys = Array.from({ length: 10_000 }, (_, at) => `l/${String(at).padStart(4, '0')}`)
  await Promise.all(keys.map(key => store.db.put(key, key.repeat(20))))
  const range = { key: bytes('l/'), rangeEnd: bytes('l0') }
  const read = async (options: Partial<RangeRequest> = {}) => {
    const { header, kvs, more, count } = await client.call('KV/Range', [rangeRequest, rangeResponse], {
      ...range,
      ...options
    })
    t.ok(header!.revision! >= keys.length)
    const valueOf = (key: string): string => (options.keysOnly === true ? '' : key.repeat(20))
    t.ok(kvs.every(({ key, value }) => textOf(value) === valueOf(textOf(key))))
    return { keys: kvs.map(({ key }) => textOf(key)), more, count }
  }
  const all = { more: false, count: keys.length }
  t.strictSame(await read(), { ...all, keys })
  t.strictSame(await read({ limit: 1_500 }), { more: true, count: keys.length, keys: keys.slice(0, 1_500) })
  t.strictSame(await read({ sortTarget: 4, sortOrder: 2, keysOnly: true }), { ...all, keys: keys.toReversed() })
  t.strictSame(
    await read({ sortTarget: 1, sortOrder: 2 }),
    { ...all, keys },
    'equal entries stay in the order of their keys'
  )
  const last = { more: true, count: keys.length, keys: keys.slice(-9_000).toReversed() }
  t.strictSame(await read({ sortTarget: 4, sortOrder: 2, limit: 9_000 }), last)
  const body = JSON.stringify({
    key: Buffer.from('l/').toString('base64'),
    range_end: Buffer.from('l0').toString('base64')
  })
  const response = await fetch(`http://${store.address}/v3/kv/range`, { method: 'POST', body })
  const { kvs, count, header } = (await response.json()) as Record<string, unknown>
  t.strictSame(
    (kvs as { key: string }[]).map(({ key }) => Buffer.from(key, 'base64').toString()),
    keys
  )
  t.match([count, header], [String(keys.length), { revision: /^\d+$/ }])
})

t.test('the ranges of transactions have limits, which keys without values meet later', async t => {
  const { store, client } = await startEtcdNode(t)
  const write = async (count: number, valueOf: (at: number) => string) => {
    await Promise.all(Array.from({ length: count }, (_, at) => store.db.put(`t/${at}`, valueOf(at))))
  }
  const keys = { key: bytes('t/'), rangeEnd: bytes('t0') }
  const run = (...success: readonly Partial<RequestOp>[]) =>
    client.call('KV/Txn', [txnRequest, txnResponse], { success })
  const tooLarge = { code: 3, message: 'etcdserver: request is too large' }
  await write(5_001, at => 'x'.repeat(at < 5 ? 1_000_000 : 1))
  await t.rejects(run({ range: keys }), tooLarge)
  const { responses } = await run({ range: { ...keys, keysOnly: true, sortTarget: 3, sortOrder: 2 } })
  t.equal(responses[0]!.range!.kvs!.length, 5_001)
  t.ok(responses[0]!.range!.kvs!.every(({ value }) => value!.length === 0))
  await write(5, () => 'x')
  const limited = { ...keys, limit: 1 }
  t.match((await run({ range: limited })).responses, [{ range: { count: 5_001, more: true } }])
  await t.rejects(run({ range: limited }, { range: limited }), tooLarge, 'the keys that it counts are limited, too')
  const few = { range: { ...limited, key: bytes('t/500'), rangeEnd: bytes('t/501') } }
  t.match(await run(...Array.from({ length: 32 }, () => few)), { succeeded: true })
  await t.rejects(run(...Array.from({ length: 33 }, () => few)), tooLarge)
  const remove = { deleteRange: { ...keys, prevKv: true } }
  await t.rejects(run(remove), tooLarge)
  await store.db.delete('t/0')
  t.match((await run(remove)).responses, [{ deleteRange: { deleted: 5_000, prevKvs: { length: 5_000 } } }])
})

t.test('all large responses together are limited, until their calls end', async t => {
  const calls = Array.from({ length: 3 }, () => new AbortController())
  const [first, second, third] = calls.map(call => new ResponseParts(() => new ProtobufParts(rangeResponse), call))
  const [gib, mib] = [2 ** 30, 2 ** 20]
  first!.hold(gib)
  t.throws(() => second!.hold(mib), { code: 8, message: 'etcdserver: too many requests' })
  calls[1]!.abort()
  t.throws(() => first!.hold(gib), { code: 8, message: /would exceed 2 GiB: .* with a limit/ }, 'no client accepts it')
  calls[0]!.abort()
  third!.hold(mib)
  t.throws(() => first!.hold(1), { message: 'the caller has disconnected' })
  calls[2]!.abort()
})

t.test('responses leave room for the rest of a node in a small container', async t => {
  const mib = 2 ** 20
  t.equal(responseLimit(0), 2 ** 31 - 1)
  t.equal(responseLimit(2 ** 64), 2 ** 31 - 1)
  t.equal(responseLimit(1_024 * mib), 448 * mib)
  t.equal(responseLimit(256 * mib), 64 * mib)
  t.equal(responseLimit(64 * mib), 0)
})
