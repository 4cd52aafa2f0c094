// Long work rests between its turns, unless it has to hurry.
import { t } from 'tap'
import { inTurns } from '../../lib/base/in-turns.ts'

t.test('work leaves out its rest while it hurries', async t => {
  const pauses: number[] = []
  const after = (ms: number, wake: () => void): (() => void) => {
    pauses.push(ms)
    wake()
    return () => {}
  }
  const env = { now: () => 0, after, defer: (then: () => void) => void after(0, then) }
  const pace = { turnMs: 0, restMs: 5, hurries: () => pauses.length === 1 }
  inTurns(
    env,
    () => pauses.length < 3,
    error => t.equal(error, null),
    pace
  )
  t.strictSame(pauses, [5, 0, 5])
})
