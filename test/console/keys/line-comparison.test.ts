// The comparison of two versions of a value: large values must not freeze the page.
import { t } from 'tap'
import { compareLines } from '../../../lib/console/keys/line-comparison.ts'

const lines = (count: number, text: string): string[] => Array.from({ length: count }, (_, at) => `${text} ${at}`)

t.test('a comparison shows the changed lines with some of those around them', async t => {
  const before = lines(10_000, 'line')
  const now = before.with(5_000, 'changed')
  t.same(compareLines(before.join('\n'), now.join('\n')), [
    {
      kind: 'same',
      text: '  line 0\n  line 1\n  line 2\n  … 4,994 equal lines\n  line 4997\n  line 4998\n  line 4999\n'
    },
    { kind: 'removed', text: '- line 5000\n' },
    { kind: 'added', text: '+ changed\n' },
    {
      kind: 'same',
      text: '  line 5001\n  line 5002\n  line 5003\n  … 4,993 equal lines\n  line 9997\n  line 9998\n  line 9999\n'
    }
  ])
  t.same(compareLines('a\nb', 'a\nb'), [{ kind: 'same', text: '  a\n  b\n' }])
})

t.test('large texts without common lines are not compared', async t => {
  t.equal(compareLines(lines(70_000, 'old').join('\n'), lines(70_000, 'new').join('\n')), null)
})
