// A node counts each refusal once and by its reason, at whichever entrance the call has arrived.
import { type Test, t } from 'tap'
import { type ErrorCode, numberOfCode } from '../../lib/base/errors/errors.ts'
import { connect, connectMachine } from '../../lib/client/client.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { putRequest, putResponse } from '../../lib/etcd/wire/messages.ts'
import { defineMachine, machineClient } from '../../lib/machine/machine.ts'
import { RefusalCounters } from '../../lib/server/clients/refusal-counters.ts'
import { bytes, startEtcdNode } from '../etcd/etcd-node.ts'

const risen = (counters: object): object =>
  Object.fromEntries(Object.entries(counters).filter(([, count]) => count > 0))

/** Returns a check that the calls raise exactly the given counters. */
function checker(t: Test, address: string) {
  const read = async (): Promise<Record<string, number>> => {
    const text = await (await fetch(`http://${address}/metrics`)).text()
    const found = [...text.matchAll(/^stretto_refused_(\w+)_total (\d+)$/gm)]
    return Object.fromEntries(found.map(([, reason, count]) => [reason, Number(count)]))
  }
  return async (name: string, expected: object, calls: () => readonly Promise<unknown>[]): Promise<void> => {
    const before = await read()
    await Promise.allSettled(calls())
    const added = Object.entries(await read()).map(([reason, count]) => [reason, count - before[reason]!])
    t.strictSame(risen(Object.fromEntries(added)), expected, name)
  }
}

t.test('each code has its counter, and a result or a bug has none', async t => {
  const refusals = new RefusalCounters()
  const codes: ErrorCode[] = ['OVERLOADED', 'TIMED_OUT', 'NO_SPACE', 'NOT_LEADER', 'UNAVAILABLE', 'CONDITION_FAILED']
  for (const code of codes) refusals.countWrite({ refused: numberOfCode(code), each: [] }, 10, null)
  refusals.count({ code: 'OVERLOADED', reason: 'rule-suspended' })
  refusals.count({ code: 'BAD_REQUEST', reason: 'rule-failed' })
  t.strictSame(risen(refusals.counters), {
    refusedOverload: 10,
    refusedLate: 10,
    refusedSuspended: 1,
    refusedUnavailable: 20,
    refusedSpace: 10
  })
})

t.test('the calls of a machine, from a client and over HTTP', async t => {
  const bug = (): never => {
    throw new Error('a bug')
  }
  const machine = defineMachine({ state: {}, commands: { bug, nothing() {} }, queries: { bug } })
  const log = { info() {}, warn() {}, error() {} }
  const node = await startNode({ dataDir: t.testdir({}), listen: '127.0.0.1:0', ballast: '0', log, machine })
  t.teardown(() => node.stop())
  await node.ready()
  const check = checker(t, node.address)
  const channel = connectMachine([node.address])
  t.teardown(() => channel.close())
  const { call, query } = machineClient(channel)
  const post = (path: string) =>
    fetch(`http://${node.address}/v1/${path}`, { method: 'POST' }).then(each => each.text())
  await call['nothing']!()
  await check('unknown names', { invalid: 4 }, () => [call, call, query, query].map(each => each['unknown']!()))
  await check('a query alone', { invalid: 1 }, () => [query['unknown']!()])
  await check('the same over HTTP', { invalid: 2 }, () => ['call/unknown', 'query/unknown'].map(post))
  await check('bugs', {}, () => [call['bug']!(), query['bug']!(), post('call/bug'), post('query/bug')])
})

t.test("the calls of the store, from a client, over HTTP and through etcd's API", async t => {
  const { store, client } = await startEtcdNode(t)
  const db = connect([store.address])
  t.teardown(() => db.close())
  const check = checker(t, store.address)
  const send = (method: string, path: string, body?: object) =>
    fetch(`http://${store.address}${path}`, { method, body: body ? JSON.stringify(body) : null }).then(each =>
      each.text()
    )
  await db.put('key', 'value')
  await check('failed conditions', {}, () => [db.put('key', 'other', { ifRevision: 0 }), send('GET', '/v1/kv/none')])
  await check('HTTP', { invalid: 1 }, () => [send('GET', '/v1/kv/key?unknown=1')])
  const tooLong = Buffer.alloc(100_000, 'k').toString('base64')
  await check('etcd', { invalid: 1 }, () => [send('POST', '/v3/kv/put', { key: tooLong })])
  await check('a missing key', {}, () => [send('POST', '/v3/kv/put', { key: 'bm9uZQ==', ignore_value: true })])
  await check('a method that the node lacks', { invalid: 1 }, () => [send('GET', '/v3/kv/put')])
  const large = { key: bytes('key'), value: new Uint8Array(3_000_000) }
  await check('a message that gRPC does not read', { invalid: 1 }, () => [
    client.call('KV/Put', [putRequest, putResponse], large)
  ])
})
