// Orders the end of a test: its teardowns stop nodes that still write to the directory of the test.
import type { Test } from 'tap'

/** tap runs both in the order of their first use, so an empty teardown puts the teardowns before the removal. */
export function removeDirectoriesLast(t: Test): void {
  t.teardown(() => {})
  t.beforeEach(t => t.teardown(() => {}))
}
