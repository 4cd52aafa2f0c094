// A limit on the wait begins when most callers give up for the second time, and ends within a second.
import { t } from 'tap'
import { Patience } from '../../lib/base/patience.ts'

class Port {
  now = 0
  readonly patience = new Patience({ now: () => this.now })

  /** At this time, callers give up after these waits, or are answered. */
  at(now: number, ...waitsMs: readonly (number | 'answered' | 'timed out')[]): this {
    this.now = now
    for (const ms of waitsMs)
      if (ms === 'answered') this.patience.onAnswered()
      else if (ms === 'timed out') this.patience.onTimedOut(5_000)
      else this.patience.onGivenUp(ms)
    return this
  }

  /** Answers 50 calls a second. */
  serveUntil(end: number): this {
    while (this.now < end) this.at(this.now + 20, 'answered')
    return this
  }

  /** Refuses a call every 500 ms. */
  refuseUntil(end: number): this {
    for (let calledAt = this.now; calledAt < end; calledAt += 500) this.patience.onRefused(calledAt)
    return this
  }

  limit(calledAt = this.now, idleAt = -Infinity): number {
    return this.patience.waitMsMax(calledAt, idleAt)
  }
}

const times = <Each>(count: number, each: Each): Each[] => Array.from({ length: count }, () => each)
const wave = times(3, 1_000)
const timeouts = times(3, 'timed out' as const)

t.test('one wave limits nobody, however many callers leave within half a second', async t => {
  const port = new Port().at(0, ...times(1_000, 1_000)).at(499, ...wave)
  t.equal(port.limit(), Infinity)
  t.equal(port.at(500, 1_000, 1_000).limit(), Infinity, 'its callers do not count for the next one')
  t.equal(port.at(500, 1_000).limit(), 200)
})

t.test('three more callers must have given up than were answered', async t => {
  const limits = (
    [
      [2_000, 2_000, 'answered', 2_000],
      ['answered', 2_000, 2_000, 2_000, 2_000],
      [99, 99, 99],
      [100, 100, 100]
    ] as const
  ).map(waitsMs =>
    new Port()
      .at(0, ...wave)
      .at(500, ...waitsMs)
      .limit()
  )
  t.strictSame(limits, [Infinity, 400, Infinity, 50])
})

t.test('a limit holds for the calls of 800 ms, and the work stays bounded for another 10 s', async t => {
  const port = new Port().at(0, ...wave).at(1_000, ...wave)
  t.strictSame([port.limit(0), port.limit(1_799), port.limit(1_800)], [200, 200, Infinity])
  t.strictSame([port.patience.workMsMax(11_799, -1), port.patience.workMsMax(11_800, -1)], [200, Infinity])
})

t.test('a wave is forgotten after 10 s, or once the queue has been idle', async t => {
  const after = (ms: number): Port => new Port().at(0, ...wave).at(ms, ...wave)
  t.strictSame([after(10_799).limit(), after(10_800).limit()], [200, Infinity])
  t.strictSame([after(2_000).limit(2_000, -1), after(2_000).limit(2_000, 1)], [200, Infinity])
})

t.test('callers who leave together must outnumber the answers of the last second, or fewer in an overload', async t => {
  const limitAfter = (port: Port, ...waitsMs: Parameters<Port['at']>[1][]): number =>
    port
      .serveUntil(8_000)
      .at(8_000, ...waitsMs)
      .limit()
  const suspecting = (): Port => new Port().at(0, ...wave)
  const overloaded = (): Port => suspecting().at(500, ...wave)
  t.strictSame(
    [limitAfter(suspecting(), ...times(45, 1_000)), limitAfter(suspecting(), ...times(55, 1_000))],
    [Infinity, 200]
  )
  t.strictSame(
    [limitAfter(overloaded(), ...times(10, 1_000)), limitAfter(overloaded(), ...times(15, 1_000))],
    [Infinity, 200]
  )
  t.equal(limitAfter(suspecting(), ...timeouts), 200, 'the timeouts of the node need no majority')
})

t.test('a limit lasts 30 s only if calls time out that were made after earlier timeouts', async t => {
  const port = new Port().at(0, ...wave).at(5_000, ...timeouts)
  t.equal(port.limit(5_800), Infinity)
  t.equal(port.at(5_500, ...timeouts).limit(6_300), Infinity)
  port.at(11_000, ...timeouts).refuseUntil(20_001)
  t.strictSame([port.limit(22_999), port.limit(23_000)], [200, Infinity], 'it ends 3 s after the last refusal')
  port.refuseUntil(50_000)
  t.strictSame([port.limit(40_999), port.limit(41_000)], [200, Infinity])
  port.at(100_999, ...timeouts).refuseUntil(131_000)
  t.equal(port.limit(130_998), 200, 'a queue that grows slowly needs no second wave')
  t.equal(
    port
      .at(190_000, ...wave)
      .at(191_000, ...timeouts)
      .limit(191_800),
    Infinity,
    'a new overload begins afresh'
  )
})

t.test('a node has served despite brief pauses, but not after a stall', async t => {
  const hasServed = (pauseMs: number): boolean =>
    new Port()
      .serveUntil(6_000)
      .at(6_000 + pauseMs)
      .serveUntil(10_000)
      .patience.hasServedFor(5_000)
  t.strictSame([hasServed(1_200), hasServed(3_000)], [true, false])
})
