// Two stores that meet only in their backup, with real HTTP servers, and the rule by which the backup follows visitors.
import { once } from 'node:events'
import { createServer } from 'node:http'
import * as http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import fc from 'fast-check'
import { type Test, t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { demandOf, handsOver } from '../../lib/embedded/handover/handover-policy.ts'
import { Visits, watchHttpServers } from '../../lib/embedded/handover/visits.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { until } from '../helpers/time/awaited.ts'

async function startInstance(t: Test, directory: string, name: string) {
  const store = await startStore({
    dataDir: join(directory, name),
    listen: '127.0.0.1:0',
    ephemeral: true,
    backupTo: pathToFileURL(join(directory, 'bucket')).href,
    waitForBackup: true,
    timeout: '4m',
    log: silentLog
  })
  store.on('ended', error => t.fail(`${name} has ended: ${error.message}`))
  const server = createServer((_, response) => {
    store.db.increment('visits').then(
      ({ value }) => response.end(String(value)),
      (error: Error) => response.end(error.message)
    )
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  const stop = (): Promise<void> => (server.close().closeAllConnections(), store.stop())
  return { store, stop, visit: async () => (await fetch(url)).text() }
}

void t.test('the backup follows the visitors to a new instance and back, and no instance ends', async t => {
  const directory = t.testdir({ bucket: {} })
  const old = await startInstance(t, directory, 'old')
  t.equal(await old.visit(), '1')
  const next = await startInstance(t, directory, 'next')
  t.equal(await next.visit(), '2')
  t.equal(old.store.status().ready, false)
  t.equal(await old.visit(), '3', 'the client of the old instance goes on in a later cluster')
  await until('the new instance stands aside', () =>
    /handed the backup over|has not reached it/.test(next.store.status().reasons.join())
  )
  await Promise.all([next.stop(), old.stop()])
})

void t.test('after a handover, a stopping worker does not wait for the cluster that it has left', async t => {
  const directory = t.testdir({ bucket: {} })
  const old = await startInstance(t, directory, 'old')
  const worker = createQueue(old.store.db, 'jobs').work(() => {}, { onError: () => {} })
  await old.visit()
  const next = await startInstance(t, directory, 'next')
  await next.visit()
  const begun = performance.now()
  await worker.stop({ awaitOthers: true, timeout: '1m' })
  t.ok(performance.now() - begun < 50_000, 'it has stopped before its timeout')
  await Promise.all([old.stop(), next.stop()])
})

void t.test('a call is a visit only while a recent request is open', async t => {
  const clock = { at: 0, now: () => clock.at }
  const visits = new Visits(clock)
  const callAt = (at: number): number | null => ((clock.at = at), visits.noteCall(), visits.visitedAt)
  const [page, stream] = [{}, {}]
  t.equal(callAt(1), null)
  visits.requestBegan(page)
  t.equal(callAt(2), 2)
  visits.requestEnded(page)
  t.equal(callAt(3), 2)
  visits.requestBegan(stream)
  t.equal(callAt(5_002), 5_002)
  t.equal(callAt(5_003), 5_002)
  t.equal(visits.calledAt, 5_003)
})

const skip = process.versions.node.startsWith('20.') && 'Node 20 does not report the requests of HTTP/2'

void t.test('a call is a visit while a request of HTTP/2 is open', { skip }, async t => {
  const clock = { at: 1, now: () => clock.at }
  const visits = new Visits(clock)
  const watching = new AbortController()
  watchHttpServers(visits, watching.signal)
  const server = http2.createServer((_, response) => (visits.noteCall(), response.end()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = http2.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  await once(session.request().resume(), 'close')
  session.close()
  await once(server.close(), 'close')
  clock.at = 2
  visits.noteCall()
  watching.abort()
  t.equal(visits.visitedAt, 1)
})

void t.test('an instance asks only for recent calls, and not for background work once it has had visitors', async t => {
  t.equal(demandOf({ visitedAt: null, calledAt: null }, 0, 1), null)
  t.equal(demandOf({ visitedAt: null, calledAt: 1 }, 0, 2), 'calls')
  t.equal(demandOf({ visitedAt: 1, calledAt: 1 }, 0, 30_001), 'visitors')
  t.equal(demandOf({ visitedAt: 1, calledAt: 30_002 }, 0, 30_002), null)
  t.equal(demandOf({ visitedAt: 1, calledAt: 3 }, 2, 3), null, 'that visitor was served before the handover')
})

void t.test('an owner keeps the backup from background work, and while it has visitors', async t => {
  const time = fc.nat(1_000_000)
  const property = fc.property(time, time, fc.nat(8), (visitedAt, quietMs, handovers) => {
    const [usage, now] = [{ visitedAt, calledAt: visitedAt + quietMs }, visitedAt + quietMs]
    if (handsOver(usage, { hasVisitors: false }, handovers, 0, now)) return false
    return (
      handsOver(usage, { hasVisitors: true }, handovers, 0, now) === quietMs >= 2_000 * 4 ** Math.max(0, handovers - 2)
    )
  })
  t.doesNotThrow(() => fc.assert(property))
  const withoutHttp = { visitedAt: null, calledAt: 1_000 }
  t.same(
    [2_999, 3_000].map(now => handsOver(withoutHttp, { hasVisitors: false }, 0, 0, now)),
    [false, true]
  )
  t.equal(handsOver(withoutHttp, { hasVisitors: true }, 0, 5_000, 6_999), false, 'it has only just begun to serve')
})
