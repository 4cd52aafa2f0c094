// Functions that throw or reject are reported once, whatever they throw.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { t } from 'tap'
import { callGuarded, catchRejection, createGuard, printFailureOf } from '../../lib/base/process/guard.ts'

const thrownValues: readonly unknown[] = [new Error('broken'), null, Object.create(null)]

t.test('a throw and a rejection are reported alike', async t => {
  for (const thrown of thrownValues) {
    const reported: unknown[] = []
    const report = (error: unknown): void => void reported.push(error)
    callGuarded(() => {
      throw thrown
    }, report)
    callGuarded(() => Promise.reject(thrown), report)
    callGuarded(() => Promise.resolve(), report)
    t.same([catchRejection(Promise.reject(thrown), report), catchRejection(thrown, report)], [true, false])
    await nextTurn()
    t.strictSame(reported, [thrown, thrown, thrown])
  }
})

t.test('a guard reports an Error and ends the connection', async t => {
  for (const thrown of thrownValues) {
    const events: unknown[] = []
    const guard = createGuard(error => events.push(error instanceof Error))
    guard(
      () => Promise.reject(thrown),
      () => events.push('ended')
    )
    await nextTurn()
    t.same(events, [true, 'ended'])
  }
})

t.test('a failure is printed with the name of its function, and a broken console does not throw', async t => {
  const printed = t.capture(console, 'error', () => {
    throw new Error('the console is broken')
  })
  printFailureOf('`log.warn`')('full')
  t.same(printed.args(), [['%s', 'stretto: `log.warn` has failed:', 'full']])
})
