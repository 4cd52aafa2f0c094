// Two stores that meet only in their backup, with real HTTP servers, and the rule by which the backup follows visitors.
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import * as http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import fc from 'fast-check'
import { type Test, t } from 'tap'
import { type StrettoError, startStore } from '../../lib/embedded/embed.ts'
import {
  demandOf,
  expiredLoanReason,
  handsOver,
  type InstanceState,
  needsNode
} from '../../lib/embedded/handover/handover-policy.ts'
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
  const stream = async (response: ServerResponse): Promise<void> => {
    const watch = store.db.watch({ key: 'visits' })
    await watch.ready()
    response.flushHeaders()
    for await (const { changes } of watch) response.write(`${changes[0]!.entry.value}, `)
  }
  const server = createServer(({ url }, response) => {
    if (url === '/stream')
      return void stream(response).catch((error: StrettoError) => response.end(`${error.code}: ${error.message}`))
    if (url === '/range')
      return void store.db
        .range({ prefix: 'visits' })
        .toArray()
        .then(({ length }) => response.end(`${length} keys`))
    store.db.increment('visits').then(
      ({ value }) => response.end(String(value)),
      (error: Error) => response.end(error.message)
    )
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  const stop = (): Promise<void> => (server.close().closeAllConnections(), store.stop())
  return { store, stop, url, visit: async () => (await fetch(url)).text() }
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

void t.test('a stream or a range gets the backup, and only the watches of streams end at a handover', async t => {
  const directory = t.testdir({ bucket: {} })
  const old = await startInstance(t, directory, 'old')
  const left = await fetch(`${old.url}stream`)
  // These begin their watches beside the request of the stream. The second worker waits for a lock of the first.
  const mirror = await old.store.db.mirror()
  const errors: unknown[] = []
  const work = () => createQueue(old.store.db, 'jobs').work(() => {}, { onError: error => void errors.push(error) })
  const workers = [work(), work()]
  await old.visit()
  const next = await startInstance(t, directory, 'next')
  const moved = await fetch(`${next.url}stream`)
  t.match(await left.text(), /^1, UNAVAILABLE: .* has handed the backup over/)
  await next.visit()
  t.equal(await (await fetch(`${old.url}range`)).text(), '1 keys')
  t.match(await moved.text(), /^2, UNAVAILABLE/)
  t.notMatch(errors.map(String).join(), 'the watch has ended')
  await Promise.all(workers.map(worker => worker.stop()))
  await until('the mirror continues', () => mirror.get('visits')?.value === '2')
  await Promise.all([next.stop(), old.stop()])
})

void t.test('a watch belongs to a stream while a request that may have begun it is open', async t => {
  const isStream = (
    watchAt: number,
    since: number,
    end: 'finished' | 'aborted' | 'watch ended' | null = null
  ): boolean => {
    const clock = { at: 10_000, now: () => clock.at }
    const visits = new Visits(clock)
    const response = { destroyed: end === 'aborted' }
    visits.requestBegan(response)
    clock.at = watchAt
    visits.noteWatch({ isEnded: end === 'watch ended', fail: () => {} }, since)
    visits.forgetEnded()
    clock.at = 60_000
    visits.noteCall()
    if (end === 'finished') visits.requestEnded(response)
    return visits.takeStreams().length === 1
  }
  t.strictSame(
    [9_999, 10_000, 14_999, 15_000].map(at => isStream(at, 0)),
    [false, true, true, false]
  )
  t.equal(isStream(25_000, 24_000), true, 'the request has waited for the backup')
  for (const end of ['finished', 'aborted', 'watch ended'] as const) t.equal(isStream(10_000, 0, end), false, end)
})

void t.test('a call is a visit only while a recent request is open', async t => {
  const clock = { at: 0, now: () => clock.at }
  const visits = new Visits(clock)
  const callAt = (at: number): number | null => ((clock.at = at), visits.noteCall(), visits.visitedAt)
  const [page, stream] = [{ destroyed: false }, { destroyed: false }]
  t.equal(callAt(1), null)
  visits.requestBegan(page)
  t.equal(callAt(2), 2)
  visits.requestEnded(page)
  t.equal(callAt(3), 2)
  visits.requestBegan(stream)
  t.equal(visits.isAnswering, false, 'this request has made no call')
  t.equal(callAt(5_002), 5_002)
  t.equal(visits.isAnswering, true)
  clock.at = 5_003
  t.equal(visits.isAnswering, false)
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
  await new Promise(resolve => server.close(resolve))
  clock.at = 2
  visits.noteCall()
  watching.abort()
  t.equal(visits.visitedAt, 1)
})

const unused: InstanceState = {
  visitedAt: null,
  calledAt: null,
  isAnswering: false,
  since: 0,
  hasListened: true,
  hasLent: false,
  hasBorrowed: false,
  hasHandedOver: false
}
const visited = (at: number): InstanceState => ({ ...unused, visitedAt: at, calledAt: at })
const starting: InstanceState = { ...unused, calledAt: 1, hasListened: false }

void t.test('an instance asks only for recent calls, and not for background work once it has had visitors', async t => {
  t.equal(demandOf(unused, 1), null)
  t.equal(demandOf({ ...unused, calledAt: 1 }, 2), 'calls')
  t.equal(demandOf(visited(1), 30_001), 'visitors')
  t.equal(demandOf({ ...visited(1), calledAt: 30_002 }, 30_002), null)
  t.equal(demandOf({ ...visited(1), since: 2_001 }, 2_002), null, 'that visitor was served before the handover')
  t.equal(demandOf({ ...visited(2), since: 2_001 }, 2_002), 'visitors', 'a loan may have interrupted this one')
})

void t.test('a program that has called the store and does not listen after 3 s asks for one loan', async t => {
  t.strictSame(
    [2_999, 3_000, 600_000].map(now => demandOf(starting, now)),
    ['calls', 'start', 'start']
  )
  t.equal(demandOf({ ...starting, calledAt: null }, 3_000), null)
  t.equal(demandOf({ ...starting, hasHandedOver: true }, 3_000), 'calls')
  t.equal(demandOf({ ...starting, visitedAt: 1 }, 3_000), 'visitors', 'it may listen on a Unix socket')
  t.strictSame(
    [0, 1].map(handovers => handsOver(visited(9_000), 'start', handovers, 9_000)),
    [true, false]
  )
})

void t.test('a borrower keeps the backup until it listens, for at most 15 s, and returns it once', async t => {
  t.strictSame(
    [14_999, 15_000].map(now => handsOver(starting, 'visitors', 0, now)),
    [false, true]
  )
  const busy = { ...visited(29_999), hasBorrowed: true }
  t.strictSame(
    [29_999, 30_000].map(now => handsOver(busy, 'visitors', 0, now)),
    [true, false]
  )
  t.equal(handsOver(busy, 'calls', 0, 29_999), false)
  t.equal(handsOver({ ...busy, hasHandedOver: true }, 'visitors', 0, 29_999), false)
})

void t.test('after a handover, an instance runs a node only while it has a demand', async t => {
  t.equal(needsNode(unused, 1), true)
  t.strictSame(
    [30_001, 30_002].map(now => needsNode({ ...visited(1), hasHandedOver: true }, now)),
    [true, false]
  )
})

void t.test('an owner keeps the backup from background work, and while it has visitors', async t => {
  const time = fc.nat(1_000_000)
  const property = fc.property(time, time, fc.nat(8), (visitedAt, quietMs, handovers) => {
    const now = visitedAt + quietMs
    const state = { ...unused, visitedAt, calledAt: now }
    if (handsOver(state, 'calls', handovers, now)) return false
    return handsOver(state, 'visitors', handovers, now) === quietMs >= 2_000 * 4 ** Math.max(0, handovers - 2)
  })
  t.doesNotThrow(() => fc.assert(property))
  const withoutHttp = { ...unused, calledAt: 1_000 }
  t.same(
    [2_999, 3_000].map(now => handsOver(withoutHttp, 'calls', 0, now)),
    [false, true]
  )
  t.equal(handsOver({ ...withoutHttp, since: 5_000 }, 'visitors', 0, 6_999), false, 'it has only just begun to serve')
  t.equal(handsOver({ ...visited(0), isAnswering: true }, 'visitors', 0, 4_000), false)
})

void t.test(
  'after a loan, the lender keeps a node for two minutes, and the borrower until it has had a visitor',
  async t => {
    const lender = { ...visited(1), hasHandedOver: true, hasLent: true }
    t.strictSame([needsNode(lender, 119_999), needsNode(lender, 120_000)], [true, false])
    const returned = { hasHandedOver: true, hasBorrowed: true }
    t.strictSame(
      [unused, visited(1)].map(state => needsNode({ ...state, ...returned }, 500_000)),
      [true, false]
    )
  }
)

void t.test('a lender serves for 5 s before the next loan, even if no new visitor comes', async t => {
  const lender = { ...visited(1), since: 20_000, hasHandedOver: true, hasLent: true }
  t.strictSame(
    [24_999, 25_000].map(now => handsOver(lender, 'start', 0, now)),
    [false, true]
  )
  t.equal(handsOver({ ...lender, hasLent: false }, 'start', 0, 20_000), true)
})

void t.test('only a borrower that has not begun to listen is told that its loan has ended', async t => {
  const late = { ...starting, hasBorrowed: true, hasHandedOver: true }
  t.match(expiredLoanReason(late), 'did not listen within 15 s')
  const others = [
    { hasBorrowed: false },
    { hasHandedOver: false },
    { hasLent: true },
    { hasListened: true },
    { visitedAt: 1 }
  ]
  for (const other of others) t.equal(expiredLoanReason({ ...late, ...other }), null, JSON.stringify(other))
})
