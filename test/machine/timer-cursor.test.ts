// The cursor of a queue of timers visits the woken and the new entries in their order, and each of them once.
import { t } from 'tap'
import { taskGroupOf } from '../../lib/machine/run/rows/keys.ts'
import type { StoredRows } from '../../lib/machine/run/rows/stored-rows.ts'
import { entriesOf, newTask } from '../../lib/machine/run/tasks/stored-tasks.ts'
import { TimerCursor } from '../../lib/machine/run/tasks/timer-cursor.ts'

const group = taskGroupOf('timer', 'fee')
const entryAt = (due: number): string =>
  entriesOf(newTask({ group, key: 'a', seed: '', due, hasFixedDate: true }, 0))[0]!

t.test('a new timer comes before a woken one with a later date', async t => {
  const value = new Uint8Array(0)
  const entries = [entryAt(20), entryAt(30)]
  const rows: StoredRows = {
    get: key => (entries.includes(key) ? value : null),
    scan: ({ from }) => entries.filter(key => key >= from).map(key => ({ key, value }))
  }
  const cursor = new TimerCursor(group)
  for (const _ of entries) {
    cursor.advance(rows)
    cursor.pass()
  }
  cursor.wake(entryAt(30))
  entries.unshift(entryAt(10))
  cursor.onQueued(entryAt(10))
  t.strictSame([cursor.runAt, cursor.peek(rows, 5)], [10, entries])
})
