// The calls over HTTP state no timeout, so a node learns from its callers when it must stop queueing them.
import { EventEmitter } from 'node:events'
import { type IncomingMessage, request, type ServerResponse } from 'node:http'
import { t } from 'tap'
import { startNode } from '../../lib/embedded/embed.ts'
import { defineMachine } from '../../lib/machine/machine.ts'
import { observeOutcome } from '../../lib/server/http/call-outcomes.ts'
import { until } from '../helpers/time/awaited.ts'

for (const route of ['call', 'query'])
  t.test(`a node drops the queue of /v1/${route} once its callers have given up twice`, async t => {
    const count = 150
    let runs = 0
    const work = (_: unknown, ms: number): number => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
      return ++runs
    }
    const machine = defineMachine({ state: {}, commands: { work }, queries: { work } })
    const node = await startNode({ dataDir: t.testdir({}), listen: '127.0.0.1:0', ballast: '0', machine })
    t.teardown(() => node.stop())
    await node.ready()
    const url = `http://${node.address}/v1/${route}/work`
    const send = () =>
      request(url, { method: 'POST', agent: false })
        .on('error', () => {})
        .end('20')
    const calls = Array.from({ length: count }, send)
    await until('some calls have run', () => runs >= 20 || null)
    for (const call of calls.slice(0, 90)) call.destroy()
    await until('the calls of 800 ms have run without their callers', () => runs >= 60 || null)
    for (const call of calls) call.destroy()
    // It waits behind all others, so it succeeds only when they have run or are dropped.
    await until('a new call is served', async () => (await fetch(url, { method: 'POST', body: '0' })).ok || null)
    t.ok(runs < count, `${runs} of ${count} calls have run`)
  })

t.test('only a caller who has waited for the node counts as giving up', async t => {
  const clock = { now: 0 }
  const seenFor = (line: string, ms: number, statusCode: number | null, complete = true): string[] => {
    const seen: string[] = []
    const patienceOf = (kind: string) => ({
      onAnswered: () => seen.push(`${kind} answered`),
      hasServedFor: () => true,
      onTimedOut: () => seen.push(`${kind} timed out`),
      onGivenUp: (waitedMs: number) => seen.push(`${kind} ${waitedMs}`)
    })
    const [method, path] = line.split(' ')
    const response = Object.assign(new EventEmitter(), { headersSent: statusCode !== null, statusCode })
    const patience = { query: patienceOf('query'), call: patienceOf('call') } as never
    const request = { method, complete } as IncomingMessage
    observeOutcome(request, response as unknown as ServerResponse, path!, patience, { now: () => clock.now })
    clock.now += ms
    response.emit('close')
    return seen
  }
  for (const [expected, ...call] of [
    [['query 700'], 'GET /v1/kv/a', 700, null],
    [['query 700'], 'POST /v3/kv/range', 700, null],
    [['call 700'], 'POST /v3beta/kv/put', 700, null],
    [['call answered'], 'PUT /v1/kv/a', 700, 409],
    [['call timed out'], 'PUT /v1/kv/a', 5_000, 504],
    [[], 'PUT /v1/kv/a', 200, 503],
    [[], 'PUT /v1/kv/a', 700, null, false],
    [[], 'POST /v3/watch', 700, null]
  ] as [string[], ...Parameters<typeof seenFor>][])
    t.strictSame(seenFor(...call), expected, call.join(' '))
})
