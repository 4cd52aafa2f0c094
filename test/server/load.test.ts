// Each connection has an equal window. The node stops reading from one that exceeds it until its requests are answered.
import fc from 'fast-check'
import { t } from 'tap'
import { type Arrival, ConnectionLoad, NodeLoad } from '../../lib/server/clients/load.ts'
import { env } from '../state/kv/harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 100)
const limits = { windowMs: 100, windowsCostMin: 10_000 }
const cost = 1_000

/** Connections whose requests are answered in the order of their arrival. */
class Server {
  now = 0
  hasLeader = true
  readonly load = new NodeLoad({
    env: { after: env.after, now: () => this.now },
    limits,
    hasLeader: () => this.hasLeader
  })
  readonly connections: ConnectionLoad[] = []
  /** For each connection: whether the node reads from it, and the number of its answers. */
  readonly isRead: boolean[] = []
  readonly answered: number[] = []
  readonly #queue: [connection: number, arrival: Arrival][] = []

  constructor(count: number) {
    for (let connection = 0; connection < count; connection++) {
      this.isRead.push(true)
      this.answered.push(0)
      this.connections.push(
        new ConnectionLoad(this.load, {
          pause: () => (this.isRead[connection] = false),
          resume: () => (this.isRead[connection] = true)
        })
      )
    }
  }

  get queued(): number {
    return this.#queue.length
  }

  /** A client sends requests; the node reads none while the connection is held. */
  request(connection: number, count: number): void {
    for (let sent = 0; sent < count && this.isRead[connection]!; sent++) {
      this.#queue.push([connection, this.connections[connection]!.begin(cost)])
    }
  }

  /** One millisecond, in which the node answers `perMs` requests. */
  step(perMs: number): void {
    this.load.update(++this.now)
    for (const [connection, arrival] of this.#queue.splice(0, perMs)) {
      this.answered[connection]!++
      this.connections[connection]!.end(arrival, true)
    }
  }
}

t.test('a connection that exceeds its window is held, and another one is served', async t => {
  const server = new Server(2)
  let most = 0
  for (let ms = 0; ms < 4_000; ms++) {
    server.request(0, 100)
    server.request(1, 2)
    server.step(10)
    if (ms > 1_000) most = Math.max(most, server.queued)
  }
  const [greedy, modest] = server.answered as [number, number]
  t.ok(modest > 2 * 3_800, `${modest} of the 8,000 requests of the modest client are answered`)
  t.ok(greedy + modest > 0.95 * 40_000, 'the node is never idle')
  t.ok(most <= 1.2 * 10 * limits.windowMs, `${most} requests wait at most: about ${limits.windowMs} ms`)
})

t.test('however small the windows are, a connection with a single request is read', async t => {
  const count = 1_000
  const server = new Server(count)
  let held = 0
  for (let ms = 0; ms < 100; ms++) {
    for (const [connection, { cost }] of server.connections.entries()) if (cost === 0) server.request(connection, 1)
    held += server.isRead.filter(isRead => !isRead).length
    server.step(10)
  }
  t.equal(held, 0)
  server.request(0, 2)
  t.notOk(server.isRead[0], 'another one is too many')
})

t.test('while requests wait for a leader, no connection is held', async t => {
  const server = new Server(1)
  server.hasLeader = false
  server.request(0, 1_000)
  t.ok(server.isRead[0])
  server.hasLeader = true
  server.request(0, 1)
  t.notOk(server.isRead[0])
  server.load.releaseAll()
  t.ok(server.isRead[0], 'held ones are released')
})

t.test('after any requests, answers and closed connections, none is held for ever or counted twice', async () => {
  const step = fc.oneof(
    fc.record({
      kind: fc.constant('request' as const),
      connection: fc.nat(3),
      count: fc.integer({ min: 1, max: 200 })
    }),
    fc.record({ kind: fc.constant('step' as const), count: fc.nat(150) }),
    fc.record({ kind: fc.constant('close' as const), connection: fc.nat(3) })
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
      const server = new Server(4)
      const closed = new Set<number>()
      for (const step of steps) {
        if (step.kind === 'step') server.step(step.count)
        else if (!closed.has(step.connection)) {
          if (step.kind === 'request') server.request(step.connection, step.count)
          else {
            closed.add(step.connection)
            server.connections[step.connection]!.close()
          }
        }
        if (server.connections.some(({ cost }, at) => cost < 0 || (closed.has(at) && cost > 0))) return false
      }
      while (server.queued > 0) server.step(50)
      return server.connections.every(({ cost, isHeld }) => cost === 0 && !isHeld)
    }),
    { numRuns: runs }
  )
})

t.test('all windows together are what the node answers in a given time, in equal shares of those who ask', async t => {
  const server = new Server(100)
  const window = (): number => server.load.offered / cost
  t.equal(window(), limits.windowsCostMin / cost, 'at first the least')
  for (let ms = 0; ms < 3_000; ms++) {
    server.request(0, 100)
    server.request(1, 100)
    server.step(10)
  }
  t.ok(Math.abs(window() - 500) < 50, `${window()} requests: half of what is answered in 100 ms`)
  for (let ms = 0; ms < 3_000; ms++) {
    server.request(Math.floor(ms / 10) % 100, 10)
    server.step(1)
  }
  t.ok(window() > 0 && window() < 2, `${window()} requests, when a hundred ask`)
})

t.test('a busy client gets what many quiet ones leave unused', async t => {
  const server = new Server(301)
  const [busy] = server.connections
  let waiting = 0
  for (let ms = 0; ms < 3_000; ms++) {
    // Each of the others sends a request a second.
    if (ms % 10 === 0) for (const quiet of [1, 2, 3]) server.request((((ms / 10) * 3 + quiet) % 300) + 1, 1)
    waiting = Math.floor(server.load.offered / cost) - busy!.cost / cost
    server.request(0, Math.max(waiting, busy!.cost === 0 ? 1 : 0))
    server.step(10)
  }
  t.ok(server.answered[0]! > 0.8 * 3_000 * 9, `${server.answered[0]} requests in three seconds, of 10 in a millisecond`)
})

t.test('busy clients that are answered at the same time are not each granted the unused windows', async t => {
  const { connections, load } = new Server(50)
  const arrivals = connections.map(connection => connection.begin(10 * cost))
  for (const [at, connection] of connections.entries()) connection.end(arrivals[at]!, true)
  const granted = connections.length * load.offered
  t.equal(Math.round(granted), limits.windowsCostMin)
})

t.test('the cost of a query grows with its results; a scan costs one page', async t => {
  const { connections } = new Server(1)
  const [connection] = connections
  const query = {
    scan: false,
    number: 1,
    consistency: 'linearizable',
    timeoutMs: 1,
    leastIndex: 0,
    maxAgeMs: 0,
    leastRevision: 0,
    body: new Uint8Array(20)
  } as const
  const before = connection!.costOf(query)
  for (let count = 0; count < 100; count++) connection!.recordResultSize(50_000, query)
  t.ok(connection!.costOf(query) > before + 45_000)
  t.ok(connection!.costOf({ ...query, scan: true }) > before)
})
