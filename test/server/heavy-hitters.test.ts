// The most frequent names of a stream, compared with exact counts.
import fc from 'fast-check'
import { t } from 'tap'
import { HeavyHitters } from '../../lib/server/clients/hot-keys.ts'

const runs = Number(process.env['FC_RUNS'] ?? 300)

t.test('while there are few names the counts are exact', async t => {
  const counted = new HeavyHitters(2)
  for (const name of ['a', 'b', 'a', 'c', 'a', 'b']) counted.add(name, 2)
  t.same(counted.top(2), [
    { name: 'a', count: 6, error: 0 },
    { name: 'b', count: 4, error: 0 }
  ])
  t.match(counted.get('c'), { count: 2, error: 0 })
  t.equal(counted.get('d'), undefined)
  counted.add('d', 1)
  t.same([counted.get('c'), counted.get('d')], [undefined, undefined], 'the lighter half is dropped')
  counted.add('d', 1)
  t.match(counted.get('d'), { count: 3, error: 2 }, 'it may have had the count of the heaviest that was dropped')
})

t.test('the error bounds hold for any weights and any decay', async () => {
  const name = fc.oneof(
    fc.constantFrom('a', 'b', 'c'),
    fc.integer({ min: 0, max: 40 }).map(number => `n${number}`)
  )
  const step = fc.oneof(
    { weight: 30, arbitrary: fc.record({ name, weight: fc.integer({ min: 1, max: 100 }) }) },
    { weight: 1, arbitrary: fc.constant('halve' as const) }
  )
  fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 12 }),
      fc.array(step, { maxLength: 300, size: 'max' }),
      (remaining, steps) => {
        const counted = new HeavyHitters(remaining)
        const exact = new Map<string, number>()
        for (const each of steps) {
          if (each === 'halve') {
            counted.scale(0.5)
            for (const [key, count] of exact) exact.set(key, count / 2)
          } else {
            counted.add(each.name, each.weight)
            exact.set(each.name, (exact.get(each.name) ?? 0) + each.weight)
          }
        }
        const total = [...exact.values()].reduce((sum, count) => sum + count, 0)
        const top = counted.top(Number.POSITIVE_INFINITY)
        const bounded = top.every(({ name: key, count, error }) => {
          const truth = exact.get(key)!
          return count >= truth - 1e-9 && count - error <= truth + 1e-9 && error <= total / remaining + 1e-9
        })
        const held = [...exact].every(
          ([key, count]) => count <= total / remaining + 1e-9 || counted.get(key) !== undefined
        )
        const ordered = top.every(({ count }, at) => at === 0 || count <= top[at - 1]!.count)
        return bounded && held && ordered && top.length <= Math.max(1, 2 * remaining - 1)
      }
    ),
    { numRuns: runs }
  )
})
