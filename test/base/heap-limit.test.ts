// The limit of the old generation follows the last flag that sets it, and otherwise the limit of the whole heap.
import { t } from 'tap'
import { type HeapSettings, oldGenerationBytesMax } from '../../lib/base/process/heap-limit.ts'

function mebibytesOf(heap: number, settings: Partial<HeapSettings> = {}): number {
  const defaults = { flags: '', heapBytesMax: heap * 2 ** 20, nodeMajor: 20, youngMebibytes: undefined }
  return oldGenerationBytesMax({ ...defaults, ...settings }) / 2 ** 20
}

t.test('the young generation does not count', async t => {
  t.equal(mebibytesOf(448, { flags: '--max-old-space-size=512 --expose-gc --max_old_space_size=256' }), 256)
  t.equal(mebibytesOf(2_096, { flags: '--max-old-space-size=0' }), 2_048)
  t.equal(mebibytesOf(4_144, { nodeMajor: 22 }), 4_096)
  t.equal(mebibytesOf(100), 80)
})

t.test('the larger young generation of Node 24 does not count either', async t => {
  // Node 24.16 reports these limits with 520, 1,024, 1,500, 2,048, 4,096 and 16,384 MiB of memory.
  const heaps = [308, 560, 846, 1_120, 2_240, 4_288]
  t.strictSame(
    heaps.map(heap => mebibytesOf(heap, { nodeMajor: 24 })),
    [260, 512, 750, 1_024, 2_048, 4_096]
  )
})

t.test('a worker thread knows the size of its young generation', async t => {
  t.equal(mebibytesOf(2_048, { nodeMajor: 24, youngMebibytes: 48 }), 2_000)
  t.equal(mebibytesOf(846, { nodeMajor: 24, youngMebibytes: 70.5 }), 750)
})
