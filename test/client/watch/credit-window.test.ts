// The credit of a watch follows its consumer, within one budget for the client.
import { t } from 'tap'
import { aheadBytesMin, CreditWindow, extraCreditBytesMax } from '../../../lib/client/core/credit-window.ts'

/** Consumes the whole window once in each round trip, and returns its last size. */
function sizeAfterRounds(window: CreditWindow, roundTripMs: number): number {
  let bytes = aheadBytesMin
  for (let round = 0; round < 6; round++) bytes = window.onConsumed(bytes, round * roundTripMs)
  return bytes
}

t.test('a window grows to 4 MiB for a quick consumer, and shrinks with a slow one', async t => {
  const budget = { spareCreditBytes: extraCreditBytesMax }
  const window = new CreditWindow(budget)
  t.equal(window.onConsumed(100, 0), aheadBytesMin)
  t.equal(sizeAfterRounds(window, 150), 4_194_304)
  t.equal(window.onConsumed(100, 5_000), aheadBytesMin)
  t.equal(budget.spareCreditBytes, extraCreditBytesMax)
})

t.test('many windows stay within the budget, and return all of it', async t => {
  const budget = { spareCreditBytes: extraCreditBytesMax }
  const windows = Array.from({ length: 20 }, () => new CreditWindow(budget))
  const total = (): number => windows.reduce((sum, window) => sum + sizeAfterRounds(window, 150) - aheadBytesMin, 0)
  t.equal(total(), extraCreditBytesMax)
  for (const window of windows) window.close()
  t.strictSame([total(), budget.spareCreditBytes], [0, extraCreditBytesMax])
})
