// The time on the wall clock at which a record was written, and how uncertain it is.
import { t } from 'tap'
import { RecordTimes } from '../../lib/backup/upload/record-times.ts'
import type { Block } from '../../lib/raft/types.ts'

/** Each sample is an offset, a term and the last index. Returns the time of the record at an index and of a term. */
function sampled(...samples: readonly (readonly [number, number, number])[]) {
  const times = new RecordTimes()
  for (const [offset, term, last] of samples) times.add({ offset, term, applied: last, last })
  return (first: number, term = 1) => times.timeOf({ first, count: 1, term } as Block)
}

t.test('a record between two samples has their later offset, and their difference as its slack', async t => {
  const timeOf = sampled([100, 1, 0], [110, 1, 10], [5_000, 1, 20], [5_000, 1, 30], [2_000, 1, 40])
  t.strictSame(timeOf(10), { offset: 110, slackMs: 10 })
  t.strictSame(timeOf(11), { offset: 5_000, slackMs: 4_900 })
  t.strictSame(timeOf(20), { offset: 5_000, slackMs: 4_900 })
  t.strictSame(timeOf(21), { offset: 5_000, slackMs: 0 })
  t.strictSame(timeOf(31), { offset: 5_000, slackMs: 3_000 }, 'the wall clock was set back')
  t.equal(timeOf(41), null)
})

t.test(
  'a record of a new leader has the offset of that leader, and one before all samples an unknown slack',
  async t => {
    const timeOf = sampled([100, 2, 10], [900, 3, 20])
    t.strictSame(timeOf(15, 3), { offset: 900, slackMs: 0 })
    t.strictSame(timeOf(15, 2), { offset: 900, slackMs: 800 })
    t.strictSame(timeOf(5, 1), { offset: 100, slackMs: null })
  }
)
