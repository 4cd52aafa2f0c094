// The calls of a defined machine over HTTP, at the leader and at a follower.
import { once } from 'node:events'
import { type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { t } from 'tap'
import { startNode } from '../../lib/embedded/embed.ts'
import { defineMachine, machineClient, table } from '../../lib/machine/machine.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { until } from '../helpers/time/awaited.ts'

const machine = defineMachine({
  state: { sums: table<bigint>() },
  commands: {
    pay({ state: { sums }, refuse }, cents: bigint) {
      if (cents <= 0n) throw refuse('TOO_LOW', 1n)
      sums.set('all', (sums.get('all') ?? 0n) + cents)
      return sums.get('all')
    },
    nothing() {}
  },
  queries: { sum: ({ state }, name: string = 'all') => state.sums.get(name) }
})

const [directory, port, origin] = [t.testdir({}), await freeBasePort(2), 'https://app.example.org']
const cluster = { a: `127.0.0.1:${port}`, b: `127.0.0.1:${port + 1}` }
const audited: object[] = []
const record = (line: { event?: unknown; address?: unknown }): void => {
  if (line.event === 'audit' && line.address === '127.0.0.1') audited.push(line)
}
const log = { debug: record, info: record, warn: record, error: record }
const access = { token: 'client', adminToken: 'admin', allowOrigin: [origin], audit: 'writes' as const }
const nodes = await Promise.all(
  ['a', 'b'].map(id => startNode({ id, cluster, dataDir: join(directory, id), ballast: '0', machine, log, ...access }))
)
t.teardown(() => Promise.all(nodes.map(node => node.stop())))
await Promise.all(nodes.map(node => node.ready()))
const leader = await until('a leader', () => nodes.find(node => node.status().role === 'leader') ?? null)
const follower = nodes.find(node => node !== leader)!

async function send(
  path: string,
  body: string | Uint8Array = '',
  more: OutgoingHttpHeaders = {},
  method = 'POST',
  node = follower
) {
  const headers = { authorization: 'Bearer client', ...more }
  const sent = request(`http://${node.address}/v1/${path}`, { method, headers }).end(body)
  const [response] = (await once(sent, 'response')) as [IncomingMessage]
  return { status: response.statusCode, headers: response.headers, body: JSON.parse((await text(response)) || 'null') }
}

const five = '{"$bigint":"5"}'
const paid = { result: { $bigint: '5' } }

t.test('a key runs its command once, at any node and in the client', async t => {
  const key = { 'idempotency-key': 'k' }
  for (const { status, body } of await Promise.all(nodes.map(node => send('call/pay', five, key, 'POST', node))))
    t.strictSame([status, body], [200, paid])
  t.equal(await machineClient<typeof machine>(leader).call.pay(5n, { idempotencyKey: 'k' }), 5n)
  t.match(await send('call/nothing', five, key), { status: 400, body: { reason: 'key-reused' } })
  t.strictSame((await send('query/sum')).body, paid)
})

t.test('a key counts behind any number of headers, and a body may begin with a byte order mark', async t => {
  const others = Object.fromEntries(Array.from({ length: 2_100 }, (_, at) => [at.toString(36), '']))
  t.strictSame((await send('call/pay', `\ufeff${five}`, { ...others, 'idempotency-key': 'k' })).body, paid)
  t.strictSame((await send('query/sum', '\ufeff')).body, paid)
})

t.test('a refusal has its code and data, and commands and denials are audited', async t => {
  audited.length = 0
  t.strictSame((await send('call/nothing')).body, { result: null })
  const { status, body } = await send('call/pay', '0')
  t.strictSame(
    [status, body],
    [409, { error: 'TOO_LOW', refusal: 'TOO_LOW', data: { $bigint: '1' }, fate: 'not-applied' }]
  )
  await send('query/sum')
  t.equal((await send('query/sum', '', { authorization: 'Bearer wrong' })).status, 401)
  t.match(audited, [
    { action: 'command', refused: null },
    { refused: 'CONDITION_FAILED', refusal: 'TOO_LOW' },
    { refused: 'UNAUTHENTICATED' }
  ])
  t.equal(audited.length, 3)
})

t.test('each mistake has its status', async t => {
  const admin = { authorization: 'Bearer admin' }
  const cases: [status: number, error: RegExp, ...Parameters<typeof send>][] = [
    [400, /not valid JSON/, 'call/pay', '{'],
    [400, /not valid UTF-8/, 'call/pay', Uint8Array.of(255)],
    [400, /1 to 255/, 'call/pay', five, { 'idempotency-key': '' }],
    [400, /several/, 'call/pay', five, { 'idempotency-key': ['a', 'b'] }],
    [400, /supports none/, 'call/pay?consistency=stale', five],
    [400, /invalid consistency/, 'query/sum?consistency=session'],
    [400, /has no command/, 'call/cancel', '{}', admin],
    [400, /has no query/, 'query/rows', '{"name":"sums"}', admin],
    [404, /unknown path/, 'calls/v1/call/pay'],
    [405, /use POST/, 'call/nothing', '', {}, 'GET'],
    [413, /larger than/, 'call/pay', ' '.repeat(2 ** 20 + 1)],
    [415, /gzip/, 'call/pay', five, { 'content-encoding': 'gzip' }]
  ]
  for (const [status, error, ...sent] of cases) t.match(await send(...sent), { status, body: { error } })
  const bug = { code: 'BAD_REQUEST', reason: 'rule-failed' }
  for (const path of ['call/pay', 'query/sum']) t.match(await send(path, 'true'), { status: 500, body: bug })
  await t.rejects(machineClient(leader).watch['sum']!(true, { onRefusal: () => null }).next(), bug, 'it is no refusal')
})

t.test('only an allowed origin can call, and it may send a key', async t => {
  const { headers } = await send('call/pay', '', { origin, 'access-control-request-method': 'POST' }, 'OPTIONS')
  t.match(headers, { 'access-control-allow-headers': /idempotency-key/, 'access-control-allow-origin': origin })
  t.equal((await send('call/pay', five, { origin: 'https://other.example.org' })).status, 403)
  t.strictSame((await send('query/sum', '', { origin })).body, paid)
})

t.test('without a leader, only a stale query is answered', async t => {
  await leader.stop()
  t.strictSame((await send('query/sum?consistency=stale')).body, paid)
  t.match(await send('query/sum'), { status: 504, body: { code: 'TIMED_OUT' } })
})
