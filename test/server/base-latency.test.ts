// The base latency follows distance and disks, and never a queue.
import { t } from 'tap'
import { BaseLatency, type LatencySample } from '../../lib/server/clients/base-latency.ts'
import { BurstTimer } from '../../lib/server/clients/burst-timer.ts'
import { TransitWindow } from '../../lib/server/clients/transit-window.ts'

type Round = readonly [load: number, ms: number, more?: Partial<LatencySample>] | 'failure'

const sampleOf = (load: number, ms: number): LatencySample => ({ cost: load, load, ms, unavoidableMs: 0, burstMs: 0 })
const repeated = (count: number, round: Round): Round[] => Array.from({ length: count }, () => round)
const at = (load: number, ms: number, more: Partial<LatencySample> = {}): Round => [load, ms, more]
const far = [at(10, 150), at(40, 150)]

function latencyAfter(rounds: readonly Round[]): BaseLatency {
  const latency = new BaseLatency()
  let now = 0
  // Only the next answer ends a round.
  for (const round of [...rounds, at(40, 150)]) {
    if (round === 'failure') latency.onFailed(1_000, now)
    else latency.observe({ ...sampleOf(round[0], round[1]), ...round[2] }, (now += Math.max(50, round[1])))
  }
  return latency
}

const histories: Readonly<Record<string, readonly [baseMs: number, ...Round[]]>> = {
  'a latency that stays while the load grows': [150, ...far],
  'a latency that stays while the load shrinks': [150, at(900, 2), at(900, 150), at(500, 150), at(300, 150)],
  'a queue': [0, at(10, 50), at(40, 200), at(160, 800)],
  'a queue behind a distance': [100, at(10, 150), at(40, 300)],
  'a queue whose capacity halves': [0, at(200, 100), at(100, 100)],
  'slow answers at the least load': [150, ...repeated(2, at(1, 150, { unavoidableMs: 150 }))],
  'a single pause': [6, at(1, 2), at(1, 900, { unavoidableMs: 900 })],
  'a very long distance': [600, at(10, 900), at(40, 900)],
  'a few quicker syncs': [150, ...far, ...repeated(5, at(40, 80))],
  'lastingly quicker syncs': [80, ...far, ...repeated(6, at(40, 80))],
  'one much quicker round': [6, ...far, at(40, 2)],
  'a latency that a burst explains': [6, ...far, at(40, 202, { burstMs: 200 })],
  'a passing queue': [150, ...far, ...repeated(10, at(90, 340))],
  'a lasting queue': [0, ...far, ...repeated(20, at(90, 340))],
  'a lasting distance': [150, ...far, ...repeated(60, at(40, 160))],
  'a load that was partly cancelled': [0, at(1_000, 900), 'failure', at(70, 700)]
}

for (const [name, [baseMs, ...rounds]] of Object.entries(histories))
  t.test(`after ${name}, the base is ${baseMs} ms`, async t => t.equal(Math.round(latencyAfter(rounds).ms), baseMs))

t.test('windows double without a queue, and shrink with a queue or a long burst', async t => {
  const growthAfter = (ms: number, burstMs = 0): number => latencyAfter(far).growthAfter({ ms, burstMs })
  t.strictSame([growthAfter(150), growthAfter(240), growthAfter(570), growthAfter(150, 540)], [2, 1.5, 0.5, 0.5])
})

t.test('a transit window outlasts a small request for a second, but no failure', async t => {
  const window = new TransitWindow(latencyAfter(far))
  const sizeAfter = (used: number, now: number): number => {
    window.onServed(sampleOf(40, 150), used, 10, now)
    return window.size
  }
  t.strictSame([sizeAfter(100, 1_000), sizeAfter(5, 1_500), sizeAfter(5, 2_000)], [210, 210, 20])
  t.equal(window.clientFactor, 2.5)
  window.onFailed(1, 2_001)
  t.equal(window.size, 0)
})

t.test('a transit window grows and yields to a queue without waiting for that second', async t => {
  const window = new TransitWindow(latencyAfter(far))
  const sizeAfter = (used: number, ms: number): number => {
    window.onServed(sampleOf(40, ms), used, 0, 1_000)
    return window.size
  }
  t.strictSame([sizeAfter(100, 150), sizeAfter(200, 150), sizeAfter(200, 570)], [200, 400, 100])
})

t.test('a burst counts while it lasts, and a short one does not hide it', async t => {
  let now = 0
  const timers: (() => void)[] = []
  const bursts = new BurstTimer({ now: () => now, after: (_, timer) => (timers.push(timer), () => {}) })
  const seen = [300, 1].flatMap(ms => {
    bursts.onRequest()
    now += ms
    bursts.onRequest()
    const during = bursts.longestSince(0, now)
    timers.shift()!()
    return [during, bursts.longestSince(0, now)]
  })
  t.strictSame([...seen, bursts.longestSince(now, now), timers.length], [300, 300, 300, 300, 0, 0])
})
