// Lets a property test appear by name in the report of a run, with the number of its cases.
import type { Test } from 'tap'

/** Call this in the test of a property, after its cases have run. The name of the test should state the property. */
export function reportCases(t: Test, count: number): void {
  t.comment(`cases of the property: ${count}`)
}

/** Returns null if the comment does not come from `reportCases`. */
export function casesIn(comment: string): number | null {
  const count = /^# cases of the property: (\d+)$/m.exec(comment)?.[1]
  return count === undefined ? null : Number(count)
}
