// The warnings that the process emits during a test.
import type { Test } from 'tap'

/** Returns a list that receives the message of each warning until the test ends. */
export function collectWarnings(t: Test): readonly string[] {
  const warnings: string[] = []
  const listen = ({ message }: Error): void => void warnings.push(message)
  process.on('warning', listen)
  t.teardown(() => void process.off('warning', listen))
  return warnings
}
