// The time limit of a stop does not cut short a node that waits for the cluster to release it.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { t } from 'tap'
import { StopDeadline } from '../../bin/support/process/stop-deadline.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

/** The second at which a deadline of 4 seconds expires, if the node departs in this second. */
async function expiryWith(departsAt: number | null): Promise<number> {
  const time = new VirtualTime()
  const deadline = new StopDeadline(time.env('n1').after)
  let depart = (): void => {}
  let hasExpired = false
  deadline.start(4_000, () => (hasExpired = true))
  if (departsAt !== null) deadline.allow(new Promise(resolve => (depart = resolve)))
  let second = 0
  for (; second < 60; second++) {
    if (second === departsAt) depart()
    await nextTurn()
    if (hasExpired) break
    time.run(1_000)
  }
  return second
}

t.test('only a departure that outlasts the limit postpones the deadline', async t => {
  t.same([await expiryWith(null), await expiryWith(1), await expiryWith(20)], [4, 4, 24])
})
