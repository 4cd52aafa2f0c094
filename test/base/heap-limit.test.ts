// The limit of the old generation follows the last flag that sets it, and otherwise the limit of the whole heap.
import { t } from 'tap'
import { oldGenerationBytesMax } from '../../lib/base/process/heap-limit.ts'

t.test('the young generation does not count', async t => {
  const mebibytesOf = (flags: string, heap: number) => oldGenerationBytesMax(flags, heap * 2 ** 20) / 2 ** 20
  t.equal(mebibytesOf('--max-old-space-size=512 --expose-gc --max_old_space_size=256', 448), 256)
  t.equal(mebibytesOf('--max-old-space-size=0', 2_096), 2_048)
  t.equal(mebibytesOf('', 100), 80)
})
