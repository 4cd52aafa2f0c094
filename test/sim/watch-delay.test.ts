// The simulator's check of the delay of a watch: what it reports, and what it excuses.
import { t } from 'tap'
import { WatchDelayChecker } from '../../lib/sim/checks/watch-delay.ts'
import { Violation } from '../../lib/sim/oracle/violation.ts'

/** Acknowledges writes for 30 s, and returns the time of the first violation; null if there is none. */
function violationAt({ everyMs = 500, lateMs = Infinity, disturbedUntil = -Infinity }): number | null {
  const checker = new WatchDelayChecker()
  for (let now = 0; now < 30_000; now += everyMs) {
    if (now >= lateMs) checker.reported(1 + now - lateMs)
    try {
      checker.acknowledged(1 + now, now, disturbedUntil)
    } catch (error) {
      if (error instanceof Violation && error.invariant === 'IW6') return now
      throw error
    }
  }
  return null
}

t.test('a watch may be 3 s late while its client can write, and 15 s during other faults than of disks', async t => {
  t.equal(violationAt({}), 3_500)
  t.equal(violationAt({ lateMs: 3_000 }), null)
  t.equal(violationAt({ everyMs: 1_500 }), null, 'the writes are held up too')
  t.equal(violationAt({ disturbedUntil: 2_000 }), 8_500)
  t.equal(violationAt({ disturbedUntil: Infinity }), 15_500)
})
