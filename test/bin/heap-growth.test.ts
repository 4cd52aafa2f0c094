// How much the heap may grow between two garbage collections.
import { t } from 'tap'
import { growthPercent } from '../../bin/support/process/heap-tuning.ts'

const mib = 1_048_576

t.test('a small heap may grow by 64 MiB, and a large one by half', async t => {
  t.equal(growthPercent(16 * mib, 0), 400)
  t.equal(growthPercent(64 * mib, 0), 100)
  t.equal(growthPercent(128 * mib, 2 ** 64), 50)
  for (const limit of [0, 1025 * mib, 2 ** 64]) t.equal(growthPercent(500 * mib, limit), 50)
})

t.test('in a small container the heap may grow by a sixteenth of its memory', async t => {
  t.equal(growthPercent(16 * mib, 256 * mib), 100)
  t.equal(growthPercent(32 * mib, 256 * mib), 50)
  t.equal(growthPercent(33 * mib, 256 * mib), 0)
  t.equal(growthPercent(129 * mib, 1024 * mib), 0)
})
