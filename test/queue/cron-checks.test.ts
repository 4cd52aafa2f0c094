// The warning about a stored schedule, where there is no `process`.
import t from 'tap'
import { warnOfAmbiguity } from '../../lib/queue/cron-checks.ts'

void t.test('in a browser, the warning about an ambiguous timing goes to the console, once', async t => {
  const warnings = t.capture(console, 'warn')
  const original = Object.getOwnPropertyDescriptor(globalThis, 'process')!
  Reflect.deleteProperty(globalThis, 'process')
  try {
    for (const id of ['a', 'b']) warnOfAmbiguity(id, 'it is ambiguous')
  } finally {
    Object.defineProperty(globalThis, 'process', original)
  }
  t.same(warnings.args(), [["the schedule 'a' keeps its times, but it is ambiguous"]])
})
