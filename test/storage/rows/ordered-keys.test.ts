// The ordered keys of a memtable, compared with a map whose keys are sorted for each read.
import { deepStrictEqual, strictEqual } from 'node:assert'
import fc from 'fast-check'
import { t } from 'tap'
import { OrderedKeys } from '../../../lib/storage/rows/ordered-keys.ts'

const keys = fc.string({ maxLength: 2, unit: fc.constantFrom('\0', 'a', 'b', '\xff') })
const step = fc.record({
  call: fc.constantFrom('set', 'getOrInsert', 'delete'),
  key: keys,
  from: keys,
  to: fc.option(keys),
  count: fc.nat(12)
})

void t.test('lookups and ranges follow all changes while leaves are split and emptied', async t => {
  const steps = fc.array(step, { maxLength: 100, size: 'max' })
  const property = fc.property(fc.integer({ min: 1, max: 5 }), steps, (leafKeysMax, steps) => {
    const ordered = new OrderedKeys<number>(leafKeysMax)
    const model = new Map<string, number>()
    const valuesOf = (keys: readonly string[]) => keys.map(key => model.get(key))
    for (const [value, { call, key, from, to, count }] of steps.entries()) {
      if (call === 'delete') {
        ordered.delete(key)
        model.delete(key)
      } else if (call === 'set') {
        strictEqual(ordered.set(key, value), !model.has(key))
        model.set(key, value)
      } else {
        if (!model.has(key)) model.set(key, value)
        strictEqual(ordered.getOrInsert(key, value), model.get(key))
      }
      const sorted = [...model.keys()].toSorted()
      const within = valuesOf(sorted.filter(each => each >= from && (to === null || each < to)))
      strictEqual(ordered.get(from), model.get(from))
      deepStrictEqual([...ordered.values()], valuesOf(sorted))
      deepStrictEqual(ordered.above(from, count, to), within.slice(0, count))
      deepStrictEqual(ordered.below(to, count, from), within.toReversed().slice(0, count))
    }
  })
  t.doesNotThrow(() => fc.assert(property))
})
