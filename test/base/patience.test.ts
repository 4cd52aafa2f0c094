// A limit on the wait begins when most callers give up, and ends when nothing is refused any more.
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
    patienceAfter('answered', 'answered', 2_000, 2_000, 2_000),
    patienceAfter(99, 99, 99),
    patienceAfter(100, 100, 100)
  ].map(patience => patience.waitMsMax(0))
  t.strictSame(limits, [Infinity, Infinity, 400, Infinity, 50])
})

t.test('the limit lasts while calls are refused, and a short one grows to 200 ms', async t => {
  const patience = patienceAfter(250, 250, 250)
  const limits = [10_000, 20_000, 60_000].map(now => (patience.onRefused(now), patience.waitMsMax(now)))
  t.strictSame(limits, [100, 200, 200])
  t.strictSame([patience.waitMsMax(61_000), patience.waitMsMax(61_001)], [200, Infinity])
})
