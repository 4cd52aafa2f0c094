// A limit on the wait begins when most callers give up, and ends when nothing is refused any more, or after 30 s.
import { t } from 'tap'
import { Patience } from '../../lib/base/patience.ts'

function patienceAfter(...waitsMs: readonly (number | 'answered')[]) {
  const clock = { now: 0 }
  const patience = new Patience({ now: () => clock.now })
  for (const ms of waitsMs)
    if (ms === 'answered') patience.onAnswered()
    else patience.onGivenUp(ms)
  return patience
}

t.test('three more callers must have given up than were answered', async t => {
  const limits = [
    patienceAfter(2_000, 2_000),
    patienceAfter(2_000, 2_000, 'answered', 2_000),
    patienceAfter('answered', 2_000, 2_000, 2_000, 2_000),
    patienceAfter(99, 99, 99),
    patienceAfter(100, 100, 100)
  ].map(patience => patience.waitMsMax(0))
  t.strictSame(limits, [Infinity, Infinity, 400, Infinity, 50])
})

t.test('the limit lasts while calls are refused, and a short one grows to 200 ms', async t => {
  const patience = patienceAfter(250, 250, 250)
  const limits = [10_000, 20_000, 25_000].map(now => (patience.onRefused(now), patience.waitMsMax(now)))
  t.strictSame(limits, [100, 200, 200])
  t.strictSame([patience.waitMsMax(26_000), patience.waitMsMax(26_001)], [200, Infinity])
})

t.test('the refusals of patient callers do not keep the limit for ever', async t => {
  const patience = patienceAfter(1_000, 1_000, 1_000)
  const limits = [30_000, 30_001].map(now => (patience.onRefused(now), patience.waitMsMax(now)))
  t.strictSame(limits, [200, Infinity])
})

t.test('callers who leave together must outnumber the answers of the last second', async t => {
  const limitAfter = (count: number, pauseMs: number, end: 'onGivenUp' | 'onTimedOut' = 'onGivenUp'): number => {
    let now = 0
    const patience = new Patience({ now: () => now })
    for (; now < 60_000; now += 20) patience.onAnswered()
    now += pauseMs
    for (let left = count; left > 0; left--) patience[end](1_000)
    return patience.waitMsMax(now)
  }
  t.strictSame([limitAfter(3, 0), limitAfter(45, 0), limitAfter(55, 0)], [Infinity, Infinity, 200])
  t.equal(limitAfter(3, 5_000), 200, 'a pause leaves no recent answers')
  t.equal(limitAfter(3, 0, 'onTimedOut'), 200, 'the timeouts of the node need no majority')
})

t.test('the timeouts of the node count despite brief pauses, but not after a stall', async t => {
  const limitAfter = (pauseMs: number): number => {
    let now = 0
    const patience = new Patience({ now: () => now })
    for (; now < 10_000; now += now === 6_000 ? pauseMs : 20) patience.onAnswered()
    for (let left = 3; left > 0; left--) patience.onTimedOut(5_000)
    return patience.waitMsMax(now)
  }
  t.strictSame([limitAfter(1_200), limitAfter(3_000)], [200, Infinity])
})
