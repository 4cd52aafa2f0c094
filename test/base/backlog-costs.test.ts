// Whom a backlog admits if its calls begin to compute as soon as they are admitted.
import { t } from 'tap'
import { Backlog } from '../../lib/base/backlog.ts'

const timeoutMs = 1_000

/** `waiting` calls join, and one more at `ageMs`. Returns the numbers of those that the first free place admits. */
function nextAdmitted(costMs: number, waiting: number, ageMs: number, outcome: 'served' | 'expired'): number[] {
  let now = 0
  const backlog = new Backlog({ now: () => now }, { width: 256, onEmpty: () => {} })
  const admitted: number[] = []
  const join = (number: number) =>
    backlog.join({ timeoutMs, deadline: now + timeoutMs, costMs, admit: () => admitted.push(number), shed: () => {} })
  const [oldest] = Array.from({ length: waiting }, (_, number) => join(number))
  now = ageMs
  join(waiting)
  admitted.length = 0
  backlog.leave(oldest!, outcome)
  return admitted
}

t.test('it admits the work of a fifth of the timeout, and at least 16 calls', async t => {
  t.strictSame(nextAdmitted(4, 100, 0, 'served'), [51])
  t.strictSame(nextAdmitted(100, 100, 0, 'served'), [16])
  t.strictSame(nextAdmitted(Infinity, 100, 0, 'served'), [16])
})

t.test('it passes over the calls that would expire behind that work only if there is a surplus', async t => {
  t.strictSame(nextAdmitted(4, 300, 700, 'served'), [300], 'more work waits than fits into a timeout')
  t.strictSame(nextAdmitted(4, 100, 700, 'expired'), [100], 'a call has expired')
  t.strictSame(nextAdmitted(4, 300, 500, 'served'), [51], 'they have enough time left')
  t.strictSame(nextAdmitted(4, 100, 700, 'served'), [51], 'the waiting work fits')
  t.strictSame(nextAdmitted(Infinity, 300, 700, 'served'), [16], 'a cost that is not measured proves nothing')
})
