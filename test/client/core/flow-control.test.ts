// Which calls a client sends, queues and refuses. A burst is accepted, an overload is refused soon, and until the
// wait is short again.
import fc from 'fast-check'
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import { FlowControl, type SentCalls } from '../../../lib/client/core/flow-control.ts'

const runs = Number(process.env['FC_RUNS'] ?? 20)
const cost = 2_000
const timeoutMs = 5_000

interface InFlight extends SentCalls {
  readonly calledAt: number
}

/** A client and a node that answers at a given rate, in steps of a millisecond. Each call has the same cost. */
class Client {
  readonly flow: FlowControl
  now = 0
  refused = 0
  answered = 0
  /** The longest time from a call to its answer. */
  longestMs = 0
  readonly errors: unknown[] = []
  /** The window that the node grants, in calls. Null: what it answers in 100 ms. */
  window: number | null = null
  /**
   * When each call was made. Those before `#dequeued` have left: to shift them out of so long an array would
   * take most of the time.
   */
  readonly #queue: number[] = []
  #dequeued = 0
  #inFlight: InFlight[] = []
  /** Answers that the node owes at its rate. */
  #due = 0
  #refusal: Promise<never> | null = null

  constructor(flow = new FlowControl('calls')) {
    this.flow = flow
  }

  get queued(): number {
    return this.#queue.length - this.#dequeued
  }

  get inFlight(): number {
    return this.#inFlight.length
  }

  call(count: number): void {
    for (let made = 0; made < count; made++) {
      const refusal = this.flow.refusal(this.now + timeoutMs, this.now)
      if (refusal === null) {
        this.#queue.push(this.now)
        this.flow.queued(cost)
      } else {
        this.refused++
        if (refusal !== this.#refusal) refusal.catch((error: unknown) => void (this.errors[0] = error))
        this.#refusal = refusal
      }
    }
  }

  /** One millisecond, in which the node answers `perMs` calls, none before `pathMs` have passed. */
  step(perMs: number, pathMs = 2): void {
    this.now++
    this.#due = Math.min(this.#due + perMs, 10 * perMs + 1)
    const window = this.window ?? Math.max(0.5, 100 * perMs)
    while (this.#due >= 1 && this.#inFlight.length > 0 && this.#inFlight[0]!.sentAt + pathMs <= this.now) {
      const call = this.#inFlight.shift()!
      this.#due--
      this.answered++
      this.longestMs = Math.max(this.longestMs, this.now - call.calledAt)
      this.flow.answered(call, this.now, window)
      this.flow.ended(cost)
    }
    if (!this.flow.gathers(this.now)) this.#send()
    this.flow.endTurn(this.now)
  }

  #send(): void {
    for (let { available } = this.flow; available > 0 && this.queued > 0; { available } = this.flow) {
      for (let sent = 0; sent < available && this.queued > 0; ) {
        const calledAt = this.#queue[this.#dequeued++]!
        if (this.flow.refuseQueued(calledAt + timeoutMs, calledAt, this.now) === null) {
          const call = { cost, sentAt: this.now, costInFlight: 0, calledAt }
          this.flow.sent(call, this.now)
          this.#inFlight.push(call)
          sent += cost
        } else {
          this.refused++
          this.flow.dropped(cost)
        }
      }
    }
  }
}

t.test('a burst is accepted completely, however long it waits, and so is the next one', async t => {
  const client = new Client()
  client.call(10)
  for (let ms = 0; ms < 300; ms++) client.step(20)
  client.call(60_000)
  for (let ms = 0; ms < 2_000; ms++) client.step(20)
  t.ok(client.queued > 10_000, 'it still waits')
  client.call(1)
  for (let ms = 0; ms < 2_000; ms++) client.step(20)
  t.same([client.refused, client.answered], [0, 60_011])
})

t.test('a burst is accepted after an idle time, and while answers to few calls say nothing of the speed', async t => {
  const client = new Client()
  // A window of 120 calls, each answered after 10 ms, is not all that the node can do.
  client.window = 120
  for (let call = 0; call < 50; call++) {
    client.call(1)
    for (let ms = 0; ms < 20; ms++) client.step(50, 10)
  }
  for (const idleMs of [0, 10_000]) {
    client.window = 120
    for (let ms = 0; ms < idleMs; ms++) client.step(50, 10)
    client.call(100_000)
    client.window = null
    for (let ms = 0; ms < 4_000; ms++) client.step(50, 10)
  }
  t.same([client.refused, client.answered], [0, 200_050])
})

t.test('callers that wait for their answers are never refused, however many there are', async t => {
  const client = new Client()
  client.call(4_000)
  let answered = 0
  for (let ms = 0; ms < 10_000; ms++) {
    client.step(20)
    client.call(client.answered - answered)
    answered = client.answered
  }
  t.equal(client.refused, 0)
  t.ok(client.answered > 0.95 * 20 * 10_000, `${client.answered} of ${20 * 10_000}`)
})

t.test('a few callers with large calls are never refused, although the speed of the node changes', async () => {
  const load = fc.record({ callers: fc.integer({ min: 2, max: 16 }), seed: fc.nat() })
  fc.assert(
    fc.property(load, ({ callers, seed }) => {
      const random = new Random(seed, 'service')
      const client = new Client()
      client.call(callers)
      let answered = 0
      let perMs = 0
      for (let ms = 0; ms < 20_000; ms++) {
        // At the slowest, all of them are answered within three seconds.
        if (ms % 200 === 0) perMs = (6 + random.below(20)) / 1_000
        client.step(perMs, 60)
        client.call(client.answered - answered)
        answered = client.answered
      }
      return client.refused === 0
    }),
    { numRuns: runs }
  )
})

t.test('during an overload the node is never idle, and accepted calls wait a limited time', async () => {
  const load = fc.record({
    perMs: fc.integer({ min: 1, max: 8 }),
    times: fc.double({ min: 1.5, max: 10, noNaN: true }),
    pathMs: fc.integer({ min: 1, max: 40 })
  })
  fc.assert(
    fc.property(load, ({ perMs, times, pathMs }) => {
      const client = new Client()
      const callAtRate = (ms: number, calls: number): void => {
        let owed = 0
        for (let at = 0; at < ms; at++) {
          owed += calls
          client.call(Math.floor(owed))
          owed -= Math.floor(owed)
          client.step(perMs, pathMs)
        }
      }
      callAtRate(2_000, perMs / 2)
      // It begins when calls wait as long as their timeout.
      callAtRate(2_000 + timeoutMs / (times - 1), perMs * times)
      const { answered } = client
      client.longestMs = 0
      callAtRate(4_000, perMs * times)
      const share = (client.answered - answered) / (perMs * 4_000)
      const { refused } = client
      // Two seconds after the overload no call is refused.
      callAtRate(2_000, perMs / 2)
      const refusedLater = client.refused
      callAtRate(1_000, perMs / 2)
      return share > 0.9 && refused > 0 && client.longestMs < 2_000 && client.refused === refusedLater
    }),
    { numRuns: runs }
  )
})

t.test('two seconds after an overload, callers that retry when they are told to are served again', async () => {
  const load = fc.record({ callers: fc.integer({ min: 1, max: 60 }), times: fc.integer({ min: 3, max: 10 }) })
  fc.assert(
    fc.property(load, ({ callers, times }) => {
      const perMs = 4
      const client = new Client()
      for (let ms = 0; ms < 6_000; ms++) {
        client.call(perMs * times)
        client.step(perMs)
      }
      const wasRefused = client.refused > 0
      // Each of them waits for its answer, or for the time that its refusal names. All are answered within the timeout.
      const retries = new Map<number, number>([[client.now, callers * 200]])
      let { answered, refused } = client
      let answeredBefore = client.queued + client.inFlight
      let refusedLater = 0
      const begun = client.now
      while (client.now < begun + 6_000) {
        client.call(retries.get(client.now) ?? 0)
        retries.delete(client.now)
        client.step(perMs)
        const again = client.answered - answered
        const own = Math.max(0, again - answeredBefore)
        answeredBefore = Math.max(0, answeredBefore - again)
        const failed = client.refused - refused
        if (client.now > begun + 2_000) refusedLater += failed
        answered = client.answered
        refused = client.refused
        const at = client.now + Math.max(1, client.flow.createError(client.now).retryAfterMs!)
        retries.set(at, (retries.get(at) ?? 0) + failed)
        retries.set(client.now, (retries.get(client.now) ?? 0) + own)
      }
      if (refusedLater > 0) console.log(callers * 200, times, refusedLater)
      return wasRefused && refusedLater === 0
    }),
    { numRuns: runs }
  )
})

t.test('a queue that is empty for a moment does not end an overload', async t => {
  const client = new Client()
  const overload = (ms: number): void => {
    for (let at = 0; at < ms; at++) {
      client.call(100)
      client.step(20)
    }
  }
  overload(3_000)
  client.longestMs = 0
  for (let pause = 0; pause < 10; pause++) {
    while (client.queued > 0) client.step(20)
    overload(400)
  }
  t.ok(client.longestMs < 400, `${client.longestMs} ms from a call to its answer at most`)
})

t.test('with an answer a second, three calls a second are an overload as well', async t => {
  const client = new Client()
  client.window = 0.5
  for (let ms = 0; ms < 20_000; ms++) {
    if (ms % 333 === 0) client.call(1)
    client.step(0.001, 1_000)
  }
  t.ok(client.refused > 25, `${client.refused} of 60 are refused`)
  t.ok(client.longestMs < timeoutMs, `${client.longestMs} ms from a call to its answer at most`)
})

t.test('a client keeps its window while others make all answers late', async t => {
  const client = new Client()
  client.window = 500
  const callForTenSeconds = (): void => {
    for (let ms = 0; ms < 10_000; ms++) {
      client.call(1)
      // All that is in flight is answered together, once a second.
      client.step(client.now % 1_000 === 0 ? 10_000 : 0)
    }
  }
  callForTenSeconds()
  const { answered } = client
  callForTenSeconds()
  t.ok(client.answered - answered > 4_000, `${client.answered - answered} of 5,000 that the window allows`)
})

t.test('the error OVERLOADED has a time to retry, and the calls of a turn share it', async t => {
  const client = new Client()
  for (let ms = 0; ms < 2_000; ms++) {
    client.call(200)
    client.step(20)
  }
  client.call(10_000)
  const { now, flow } = client
  const refusal = flow.refusal(now + timeoutMs, now)
  t.ok(refusal !== null && refusal === flow.refusal(now + timeoutMs, now))
  flow.endTurn(now)
  await t.rejects(refusal!, StrettoError)
  t.match(client.errors[0], { code: 'OVERLOADED', fate: 'not-applied', retryable: true })
  const { retryAfterMs } = client.errors[0] as StrettoError
  t.ok(retryAfterMs! >= 10 && retryAfterMs! < 3_000, `${retryAfterMs}`)
})

t.test('callers that start one after the other and wait for their answers are never refused', async t => {
  const client = new Client()
  let answered = 0
  for (let ms = 0; ms < 20_000; ms++) {
    // For five seconds there are new callers. In the end, each waits for four.
    client.call(client.answered - answered + (ms < 5_000 && ms % 5 === 0 ? 8 : 0))
    answered = client.answered
    client.step(2)
  }
  t.equal(client.refused, 0)
  t.ok(client.longestMs > 3_900, `${client.longestMs} ms from a call to its answer at most`)
})

t.test('callers that wait are not refused at once where their number is too large', async t => {
  const client = new Client()
  const waiting = 20_000
  client.call(waiting)
  let ended = 0
  for (let ms = 0; ms < 20_000; ms++) {
    client.step(2)
    const { answered, refused } = client
    client.call(answered + refused - ended)
    ended = answered + refused
    if (client.queued + client.inFlight < waiting - 1) t.fail('a call was refused when it was made')
  }
  t.ok(client.answered > 0.9 * 2 * 20_000, `${client.answered} of ${2 * 20_000} that the node can answer`)
})

t.test('calls of many programs wait until their deadlines, also during an overload', async t => {
  const flow = new FlowControl('calls', true)
  const client = new Client(flow)
  for (let ms = 0; ms < 10_000; ms++) {
    client.call(10)
    if (flow.refusal(client.now + timeoutMs, client.now) !== null) t.fail('a call is refused when it is made')
    client.step(2)
  }
  t.ok(client.answered > 0.9 * 2 * 10_000, `${client.answered} of ${2 * 10_000} that the node can answer`)
})

t.test('no more is in flight than the node grants, and one call always may be', async t => {
  const mostInFlight = (window: number, pathMs: number): number => {
    const client = new Client()
    client.window = window
    let most = 0
    for (let ms = 0; ms < 3_000; ms++) {
      client.call(20)
      client.step(10, pathMs)
      if (ms > 1_000) most = Math.max(most, client.inFlight)
    }
    return most
  }
  t.ok(mostInFlight(300, 2) <= 1.1 * 300)
  t.equal(mostInFlight(0.5, 2), 1)
  const far = mostInFlight(300, 200)
  t.ok(far > 2.5 * 300 && far < 3.5 * 300, `${far}: a way of 200 ms needs three times the window`)
})

t.test('a caller that retries immediately does not block the event loop', async t => {
  const client = new Client()
  for (let ms = 0; ms < 2_000; ms++) {
    client.call(200)
    client.step(20)
  }
  client.call(10_000)
  let refusals = 0
  const retry = async (): Promise<void> => {
    for (let refusal; (refusal = client.flow.refusal(client.now + timeoutMs, client.now)) !== null; ) {
      await refusal.catch(() => refusals++)
    }
  }
  const ended = retry()
  // If refusals were settled outside of turns, this would never return.
  await new Promise(setImmediate)
  t.equal(refusals, 0)
  while (client.queued > 0) {
    client.step(20)
    await new Promise(setImmediate)
  }
  await ended
  t.ok(refusals > 0)
})

/** Sends calls one by one, each after the answer to the one before. */
function callInTurn(flow: FlowControl, from: number, until: number, tookMs: number): void {
  for (let now = from; now < until; now += 100) {
    const call = { cost, sentAt: now, costInFlight: 0 }
    flow.queued(cost)
    flow.sent(call, now)
    flow.answered(call, now + tookMs, 100)
    flow.ended(cost)
  }
}

t.test('while answers are late, further calls wait for those in flight', async t => {
  const flow = new FlowControl('calls')
  t.notOk(flow.gathers(0), 'nothing is in flight')
  callInTurn(flow, 0, 1_000, 5)
  const call = { cost, sentAt: 1_000, costInFlight: 0 }
  flow.sent(call, 1_000)
  t.notOk(flow.gathers(1_006), 'the answer is not late yet')
  t.ok(flow.gathers(1_040), 'now it is')
  flow.answered(call, 1_040, 100)
  flow.ended(cost)
  t.notOk(flow.gathers(1_041), 'nothing is in flight')
  callInTurn(flow, 2_000, 3_000, 60)
  flow.sent(call, 3_000)
  t.ok(flow.gathers(3_001), 'answers have been late for a while')
})

t.test('after the client has moved to a farther node, its answers are not late', async t => {
  const flow = new FlowControl('calls')
  callInTurn(flow, 0, 1_000, 2)
  t.notOk(flow.gathers(1_000, 'another node'))
  callInTurn(flow, 1_000, 3_000, 80)
  flow.sent({ cost, sentAt: 3_000, costInFlight: 0 }, 3_000)
  t.notOk(flow.gathers(3_050, 'another node'))
})

t.test('a late response to a paused process does not refuse the calls of a client that has become idle', async t => {
  for (const pauseMs of [1_000, 60_000]) t.equal(refusalAfterPause(pauseMs), null)
})

/** The next call has a timeout of a tenth of the pause. */
function refusalAfterPause(pauseMs: number): StrettoError | null {
  const flow = new FlowControl('calls')
  const call = { cost, sentAt: 0, costInFlight: 0 }
  flow.queued(cost)
  flow.sent(call, 0)
  flow.answered(call, pauseMs, 0)
  flow.ended(cost)
  const now = pauseMs + 100
  flow.queued(cost)
  return flow.refuseQueued(now + pauseMs / 10, now, now)
}

t.test('one quick response after a slow spell ends the refusals of calls with a short timeout', async t => {
  const isRefusedAfter = (latencyMs: number): boolean => {
    const flow = new FlowControl('calls')
    callInTurn(flow, 0, 10_000, 1_000)
    const now = 10_000 + latencyMs
    callInTurn(flow, 10_000, 10_001, latencyMs)
    flow.queued(2 * cost)
    flow.sent({ cost, sentAt: now, costInFlight: 0 }, now)
    return flow.refuseQueued(now + 500, now, now) !== null
  }
  t.strictSame([50, 400, 1_000].map(isRefusedAfter), [false, true, true])
})

t.test('after the distance has grown, calls gather only if they exceed the window', async t => {
  const flow = new FlowControl('calls')
  callInTurn(flow, 0, 100, 2)
  callInTurn(flow, 100, 3_000, 150)
  const other = { cost, sentAt: 3_200, costInFlight: 0 }
  flow.queued(cost)
  flow.sent(other, 3_200)
  t.notOk(flow.gathers(3_201))
  flow.queued(1_000 * cost)
  t.ok(flow.gathers(3_201))
})

/** Has an answer for 32 calls after 800 ms, of which the path takes none, and a further call in its queue. */
function busyFlow(waitMsMax: number, limitEndsAt = Infinity): FlowControl {
  const limitAt = (at: number): number => (at <= limitEndsAt ? waitMsMax : Infinity)
  const flow = new FlowControl('calls', true, { waitMsMax: limitAt, workMsMax: limitAt, onRefused() {} })
  for (const [count, sentAt, answeredAt] of [
    [1, 0, 0],
    [32, 0, 800]
  ] as const) {
    const calls = { cost: count * cost, sentAt, costInFlight: 0, calls: { length: count } }
    flow.queued(calls.cost)
    flow.sent(calls, sentAt)
    flow.answered(calls, answeredAt, 1)
    flow.ended(calls.cost)
  }
  flow.queued(cost)
  return flow
}

t.test('a limit on the wait refuses older calls, and shrinks the window to what is answered within it', async t => {
  const refusals = [599, 600].map(calledAt => busyFlow(200).refuseQueued(5_000, calledAt, 800)?.code)
  t.strictSame(refusals, ['OVERLOADED', undefined])
  t.strictSame([busyFlow(200).available / cost, busyFlow(Infinity).available / cost], [7, 32])
})

t.test('a limit on the wait keeps the window small only if the calls themselves make the answers late', async t => {
  /** Sends 30 whole windows, after a first answer that took no time. Returns the sizes of the last ten. */
  const lastWindows = (commitMs: number, callMs: number): number[] => {
    const flow = busyFlow(200)
    let now = 800
    return Array.from({ length: 30 }, () => {
      const length = Math.ceil(flow.available / cost)
      const calls = { cost: length * cost, sentAt: now, costInFlight: 0, calls: { length } }
      flow.queued(calls.cost)
      flow.sent(calls, now)
      now += commitMs + length * callMs
      flow.answered(calls, now, 32 / length)
      flow.ended(calls.cost)
      return length
    }).slice(-10)
  }
  for (const commitMs of [220, 400])
    t.ok(Math.min(...lastWindows(commitMs, 0)) >= 32, `all calls share a commit that now takes ${commitMs} ms`)
  t.ok(Math.max(...lastWindows(0, 25)) <= 8, 'calls of 25 ms')
  t.ok(Math.max(...lastWindows(0, 300)) <= 2, 'calls of 300 ms')
})

t.test('a call that has arrived under a limit is refused, even if that has ended during a long answer', async t => {
  const refusals = [300, 301].map(calledAt => busyFlow(200, 300).refuseQueued(5_000, calledAt, 800)?.code)
  t.strictSame(refusals, ['OVERLOADED', undefined])
})

t.test('costly calls travel a quarter of the window at a time, without waiting for each other', async t => {
  const flow = busyFlow(Infinity)
  flow.queued(100 * cost)
  flow.sent({ cost: 8 * cost, sentAt: 800, costInFlight: 0 }, 800)
  t.strictSame([flow.gathers(800), flow.batchCostMax / cost], [true, 24])
  flow.isCostly = true
  t.strictSame([flow.gathers(800), flow.batchCostMax / cost], [false, 8])
})

t.test(
  'the calls that have waited through a stall are sent, because the stall says nothing about their answers',
  async t => {
    const client = new Client()
    const run = (ms: number, perMs: number): void => {
      for (let at = 0; at < ms; at++) client.step(perMs)
    }
    client.window = 10
    client.call(100)
    run(200, 1)
    client.call(100)
    run(0.6 * timeoutMs, 0)
    run(200, 1)
    t.strictSame([client.refused, client.answered], [0, 200])
  }
)
