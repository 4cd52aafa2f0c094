// The warnings that the process emits during a test.
import type { Test } from 'tap'

/** Returns a list that receives the message of each warning until the test ends. They are not printed. */
export function collectWarnings(t: Test): readonly string[] {
  const warnings: string[] = []
  t.capture(process, 'emitWarning', (warning: string | Error) => {
    warnings.push(typeof warning === 'string' ? warning : warning.message)
  })
  return warnings
}
