// How many objects a restore reads before it needs them.
import { t } from 'tap'
import { readAhead } from '../../lib/backup/restore/read-objects.ts'

const mebibyte = 1_048_576

/** For each object, how many reads have begun and not been used when it is its turn. */
async function readsAhead(sizes: readonly number[]): Promise<number[]> {
  const counts: number[] = []
  let begun = 0
  const read = (): Promise<number> => Promise.resolve(begun++)
  for await (const [, at] of readAhead(sizes, size => size, read)) counts.push(begun - at)
  return counts
}

t.test('small objects are limited by their number, and large ones by their size', async t => {
  const steady = async (size: number): Promise<Set<number>> =>
    new Set((await readsAhead(Array.from({ length: 200 }, () => size))).slice(0, 100))
  t.strictSame(await steady(100), new Set([64]))
  t.strictSame(await steady(16 * mebibyte), new Set([2]))
  t.strictSame(await steady(100 * mebibyte), new Set([1]))
  t.strictSame(await steady(0), new Set([8]), 'an unknown size counts as 4 MiB')
})

t.test('a read that fails early lets the objects before it pass', async t => {
  const passed: number[] = []
  const read = (at: number): Promise<number> => (at === 2 ? Promise.reject(new Error('lost')) : Promise.resolve(at))
  const readAll = async (): Promise<void> => {
    for await (const [, at] of readAhead([0, 1, 2, 3], () => 1, read)) passed.push(at)
  }
  await t.rejects(readAll(), { message: 'lost' })
  t.strictSame(passed, [0, 1])
})
