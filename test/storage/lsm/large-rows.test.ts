// Merges do not read large rows that have been replaced.
import fc from 'fast-check'
import { t } from 'tap'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { contentOf, createHarness, digest, expected, withOperations } from './harness.ts'

t.test('a merge reads only the large rows that it keeps', async t => {
  let readBytes = 0
  const harness = createHarness(directory =>
    withOperations(directory, {
      open: name => {
        const file = directory.open(name)
        const read = (into: Uint8Array, offset: number): number => {
          readBytes += into.length
          return file.read(into, offset)
        }
        return { ...file, read }
      }
    })
  )
  t.teardown(() => harness.end())
  const keys = Array.from({ length: 30 }, (_, at) => `key${10 + at}`)
  await harness.write(keys.map(key => [key, 'a'.repeat(16_000)]))
  await harness.write(keys.filter((_, at) => at % 3 > 0).map(key => [key, 'b'.repeat(16_000)]))
  await toPromise(done => harness.tree.compact(done))
  t.equal(Math.floor(readBytes / 16_000), keys.length)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('a merge keeps the neighbours of a replaced row in the longest block that rows can share', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  const keys = Array.from({ length: 1_000 }, (_, at) => at.toString(36).padStart(2, '0'))
  await harness.write(keys.map(key => [key, '']))
  await harness.write([[keys[0]!, 'new']])
  await toPromise(done => harness.tree.compact(done))
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('merges keep the newest row of each key, with any mixture of sizes and deletions', async () => {
  const row = fc.tuple(
    fc.constantFrom('a', 'aa', 'b', 'c', 'd', 'e'),
    fc.constantFrom(null, 1, 2_000, 5_000, 9_000, 70_000)
  )
  const writes = fc.array(fc.array(row, { minLength: 1 }), { minLength: 2, maxLength: 6 })
  const isLikeModel = fc.asyncProperty(writes, async writes => {
    const harness = createHarness()
    try {
      for (const [at, rows] of writes.entries())
        await harness.write(rows.map(([key, length]) => [key, length === null ? null : String(at).repeat(length)]))
      await toPromise(done => harness.tree.compact(done))
      return contentOf(harness.tree) === digest(expected(harness.model))
    } finally {
      await harness.end()
    }
  })
  await fc.assert(isLikeModel, { numRuns: 30 })
})
