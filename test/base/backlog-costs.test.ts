// A backlog whose calls take the CPU time of their process, while they wait or as soon as they are admitted.
import { t } from 'tap'
import { Backlog, type BacklogPlace } from '../../lib/base/backlog.ts'
import { CostlyBacklog, type CostlyWaiter } from '../../lib/client/contention/costly-backlog.ts'

const timeoutMs = 1_000

/** `waiting` calls join, and one more at `ageMs`. Returns the numbers of those that the first free place admits. */
function nextAdmitted(costMs: number, waiting: number, ageMs: number, outcome: 'served' | 'expired'): number[] {
  let now = 0
  const backlog = new CostlyBacklog({ now: () => now }, { width: 256, onEmpty: () => {} })
  const admitted: number[] = []
  const join = (number: number) =>
    backlog.join({
      timeoutMs,
      deadline: now + timeoutMs,
      costMs,
      admit: () => admitted.push(number),
      shed: () => {}
    } as CostlyWaiter)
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
  t.strictSame(nextAdmitted(0.1, 300, 300, 'expired'), [300], 'after an expiry, even a cheap call must be young')
  t.strictSame(nextAdmitted(4, 300, 500, 'served'), [51], 'they have enough time left')
  t.strictSame(nextAdmitted(4, 100, 700, 'served'), [51], 'the waiting work fits')
  t.strictSame(nextAdmitted(Infinity, 300, 700, 'served'), [16], 'a cost that is not measured proves nothing')
})

/** One call is served in each millisecond, and three from 3 s on. Four arrive in that time, and at last 3.25. */
function isOverloadedAfterQuickerPace(isCrowded: boolean): boolean {
  let now = 0
  const backlog = new Backlog({ now: () => now }, { onEmpty: () => {} })
  Object.defineProperty(backlog, 'crowd', { value: { isCrowded, isStarved: false, isSwamped: () => false } })
  const places = new Set<BacklogPlace>()
  for (; now < 3_400; now++) {
    let left = now < 3_000 ? 1 : 3
    for (const place of places) {
      if (place.waiter.deadline <= now) backlog.leave(place, 'expired')
      else if (!place.hasLeft && left-- === 0) break
      else backlog.leave(place, 'served')
      places.delete(place)
    }
    const call = { timeoutMs, deadline: now + timeoutMs, shed: () => {} }
    for (let arrivals = now < 3_100 ? 4 : 3 + Number(now % 4 === 0); arrivals > 0; arrivals--)
      if (!backlog.refuses(call)) places.add(backlog.join(call))
  }
  return backlog.isOverloaded
}

t.test('the overload of a crowd lasts while it grows, although a quicker pace has ended the refusals', async t => {
  t.strictSame([isOverloadedAfterQuickerPace(true), isOverloadedAfterQuickerPace(false)], [true, false])
})
