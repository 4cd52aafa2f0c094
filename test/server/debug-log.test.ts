// The details that `--log-level debug` adds: they name no keys, and `console` as a log gets none.
import { createServer } from 'node:http'
import { t } from 'tap'
import { embeddedLog, type NodeLog, silentLog } from '../../lib/node/run/log.ts'
import { logActivity, logRequests } from '../../lib/server/debug-log.ts'
import { listenAt } from '../../lib/server/http/listen.ts'
import { eventually } from '../helpers/time/real-time.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

function recorder(): { readonly log: NodeLog; readonly lines: string[] } {
  const lines: string[] = []
  return { log: { ...silentLog, debug: (_facts, text) => void lines.push(text) }, lines }
}

t.test('HTTP requests are logged without their keys and queries', async t => {
  const { log, lines } = recorder()
  const server = createServer((_request, response) => void response.end())
  t.teardown(() => server.close())
  logRequests(log, server)
  await listenAt(server, { host: '127.0.0.1', port: 0 }, log)
  const address = server.address() as { port: number }
  await fetch(`http://127.0.0.1:${address.port}/v1/kv/secret/name?at-revision=3`)
  await fetch(`http://127.0.0.1:${address.port}/status?token=secret`)
  t.ok(await eventually(() => lines.length === 2))
  t.match(lines[0], /^GET \/v1\/kv\/ from 127\.0\.0\.1: 200 in \d+ ms$/)
  t.match(lines[1], /^GET \/status from /)
})

t.test('`console` gets the texts alone, another log also the facts', async t => {
  const printed = t.capture(console, 'info', () => {})
  embeddedLog(console).info({ event: 'ready' }, 'n1 is ready')
  t.match(printed(), [{ args: ['n1 is ready'] }])
  const calls: unknown[] = []
  const log = {
    ...silentLog,
    info(facts: object, text: string): void {
      calls.push([this === log, facts, text])
    }
  }
  embeddedLog(log).info({ event: 'ready' }, 'n1 is ready')
  t.same(calls, [[true, { event: 'ready' }, 'n1 is ready']])
  t.same([embeddedLog(log).debug, embeddedLog(console).debug], [undefined, undefined])
  t.equal(embeddedLog(undefined).info, silentLog.info)
})

t.test('counters are logged by their growth, and not to the console', async t => {
  const { log, lines } = recorder()
  const time = new VirtualTime()
  const counters = { reads: 5, flushes: 0 }
  const stop = logActivity(time.env('n1'), log, () => [counters])
  time.run(10_000)
  counters.reads = 7
  time.run(10_000)
  t.same(lines, ['in 10 s: reads 5', 'in 10 s: reads 2'])
  stop()
  const printed = t.capture(console, 'debug', () => {})
  logActivity(time.env('n1'), console, () => [counters])
  time.run(60_000)
  t.equal(printed().length, 0)
  t.equal(lines.length, 2)
})
