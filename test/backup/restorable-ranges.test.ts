// Which spans of a continuous backup a missing object has cut short.
import { t } from 'tap'
import { type GenerationContent, interruptedRanges } from '../../lib/backup/restore/restorable-ranges.ts'

type Span = readonly [first: number, last: number]

/** The last indexes of the interrupted ranges. */
function endsOf(ranges: readonly Span[], logs: readonly Span[], promised = 0): number[] {
  const content = {
    head: { promised },
    logs: logs.map(([first, index]) => ({ first, index })),
    ranges: ranges.map(([firstIndex, lastIndex]) => ({ firstIndex, lastIndex }))
  }
  return interruptedRanges(content as unknown as GenerationContent).map(({ lastIndex }) => lastIndex)
}

t.test('a range is interrupted if uploaded records after it cannot be reached', async t => {
  t.same(
    endsOf(
      [[1, 20]],
      [
        [2, 10],
        [11, 20]
      ],
      20
    ),
    []
  )
  t.same(
    endsOf(
      [[1, 10]],
      [
        [2, 10],
        [21, 30]
      ]
    ),
    [10],
    'an object in the middle'
  )
  t.same(endsOf([[1, 10]], [[2, 10]], 20), [10], 'the last object')
  t.same(
    endsOf(
      [
        [1, 10],
        [30, 40]
      ],
      [
        [2, 10],
        [21, 30],
        [31, 40]
      ],
      40
    ),
    [10],
    'before the next full backup'
  )
  t.same(
    endsOf(
      [
        [1, 10],
        [30, 40]
      ],
      [
        [2, 10],
        [31, 40]
      ],
      40
    ),
    [],
    'records that were compacted before their upload'
  )
})
