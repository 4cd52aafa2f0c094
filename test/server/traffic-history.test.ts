// The traffic of the last hour that a node keeps for its console.
import { t } from 'tap'
import { numberOfCode } from '../../lib/base/errors/errors.ts'
import { commandOp } from '../../lib/protocol/kv/commands.ts'
import { RequestTimes } from '../../lib/server/clients/request-observers.ts'
import type { SlowLine } from '../../lib/server/clients/slow-log.ts'
import { TrafficHistory } from '../../lib/server/clients/traffic-history.ts'

class Harness {
  now = 0
  #wake = (): void => {}
  readonly times = new RequestTimes()
  readonly history = new TrafficHistory(
    {
      now: () => this.now,
      after: (_, wake) => {
        this.#wake = wake
        return () => {}
      }
    },
    () => this.times.series()
  )

  constructor() {
    this.history.start()
  }

  pass(ms: number): void {
    this.now += ms
    this.#wake()
  }
}

t.test('a sample has the rate and the latency of what came since the one before', async t => {
  const harness = new Harness()
  harness.times.record(commandOp.put, 98, 0, 0.7)
  harness.times.record(commandOp.put, 2, numberOfCode('OVERLOADED'), 70)
  harness.times.record(commandOp.delete, 5, numberOfCode('CONDITION_FAILED'), 3)
  harness.pass(5_000)
  harness.times.record(commandOp.put, 50, 0, 4)
  harness.pass(10_000)
  harness.pass(5_000)
  const { samples } = harness.history.report()
  t.match(samples[0]!.operations, {
    put: { perSecond: 20, failedPerSecond: 0.4 },
    delete: { perSecond: 1, failedPerSecond: 0 }
  })
  const { p50Ms, p99Ms } = samples[0]!.operations['put']!
  t.ok(p50Ms > 0.5 && p50Ms < 1, `half of them took up to ${p50Ms} ms`)
  t.ok(p99Ms > 50 && p99Ms < 100, `and all but a hundredth up to ${p99Ms} ms`)
  t.match(samples[1]!.operations, { put: { perSecond: 5 }, delete: undefined })
  t.same(samples[2]!.operations, {}, 'nothing came')
})

t.test('a reader gets what is new to it, and the node keeps an hour', async t => {
  const harness = new Harness()
  const slow: SlowLine = {
    client: 'app',
    address: '10.0.0.9:4711',
    operation: 'put',
    prefix: 'orders/',
    ms: 800,
    stage: 'sync',
    stages: { sync: 790 },
    refused: null,
    suppressed: 0
  }
  for (let number = 0; number < 800; number++) {
    for (let ms = 600; ms < 610; ms++) harness.history.addSlow({ ...slow, ms })
    harness.pass(5_000)
  }
  const { samples } = harness.history.report()
  t.equal(samples.length, 720)
  t.same(
    samples.at(-1)!.slow.map(({ ms }) => ms),
    [609, 608, 607, 606, 605],
    'the slowest of each sample'
  )
  t.equal(harness.history.report(samples.at(-3)!.at).samples.length, 2)
  t.same(harness.history.report(samples.at(-1)!.at), { samples: [] })
})
