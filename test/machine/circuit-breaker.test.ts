// Which calls a node suspends after it has lost its leadership, and for how long.
import { t } from 'tap'
import { CircuitBreaker } from '../../lib/machine/run/circuit-breaker.ts'

const inputs = { one: Uint8Array.of(1), other: Uint8Array.of(2) }
type Step = [input: keyof typeof inputs, endedAt: number, durationMs: number] | { readonly deposedAt: number }

/** Returns until when each input is suspended, or 0. */
function suspensionsAfter(steps: readonly Step[], isQuery = false): number[] {
  const breaker = new CircuitBreaker(isQuery, () => {})
  for (const step of steps) {
    if ('deposedAt' in step) breaker.onLeadershipLost(step.deposedAt)
    else breaker.onSlowRun(inputs[step[0]], step[1], step[2])
  }
  return Object.values(inputs).map(input => Math.max(0, breaker.suspendedUntil(input)))
}

function deposing(input: keyof typeof inputs, at: number, durationMs = 1_000): Step[] {
  return [[input, at, durationMs], { deposedAt: at }]
}

t.test('only a slow run shortly before the loss is to blame, and only once', async t => {
  t.strictSame(suspensionsAfter([['one', 9_000, 500], { deposedAt: 11_000 }]), [16_000, 0])
  t.strictSame(suspensionsAfter([['one', 9_000, 500], { deposedAt: 11_001 }]), [0, 0])
  t.strictSame(suspensionsAfter([...deposing('one', 0), { deposedAt: 1 }]), [10_000, 0])
})

t.test('a suspension doubles up to ten minutes, extends to all inputs, and is forgotten after ten minutes', async t => {
  const first = deposing('one', 0)
  const both = [...first, ...deposing('other', 609_999)]
  t.strictSame(suspensionsAfter([...first, ...deposing('one', 10_000)]), [30_000, 0])
  t.strictSame(suspensionsAfter(both), [629_999, 629_999])
  t.strictSame(suspensionsAfter([...both, ...deposing('other', 700_000)]), [740_000, 740_000])
  t.strictSame(suspensionsAfter([...first, ...deposing('other', 610_000)]), [0, 620_000])
  t.strictSame(suspensionsAfter(deposing('one', 0, 100_000)), [600_000, 0])
})

t.test('a query is suspended by its second deposition within ten minutes, but by no further slow runs', async t => {
  const after = (...steps: Step[]): number[] => suspensionsAfter([...deposing('one', 1_000), ...steps], true)
  t.strictSame(after(['one', 5_000, 1_000], ['other', 9_000, 1_000]), [0, 0])
  t.strictSame(after(...deposing('one', 600_999)), [610_999, 0])
  t.strictSame(after(...deposing('one', 601_000)), [0, 0])
})
