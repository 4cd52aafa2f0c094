// A sharded map has the entries of a `Map`.
import fc from 'fast-check'
import { t } from 'tap'
import { ShardedMap } from '../../lib/base/structures/sharded-map.ts'

t.test('it has the entries of a map, whatever is set and deleted', async t => {
  const key = fc.oneof(fc.string({ maxLength: 2 }), fc.string({ minLength: 20, maxLength: 40 }))
  fc.assert(
    fc.property(fc.array(fc.tuple(key, fc.option(fc.nat())), { maxLength: 300, size: 'max' }), changes => {
      const [map, sharded] = [new Map<string, number>(), new ShardedMap<number>()]
      for (const [key, value] of changes) {
        if (value === null) {
          map.delete(key)
          sharded.delete(key)
        } else {
          map.set(key, value)
          sharded.set(key, value)
        }
      }
      const sorted = (values: Iterable<number>): number[] => [...values].toSorted((a, b) => a - b)
      t.equal(sharded.size, map.size)
      t.same(sorted(sharded.values()), sorted(map.values()))
      for (const [key] of changes) t.equal(sharded.get(key), map.get(key))
    })
  )
})

t.test('its parts stay small with keys that differ at their ends or before a common ending', async t => {
  for (const ending of ['', '/profile']) {
    const sharded = new ShardedMap<number>()
    for (let at = 0; at < 64_000; at++) sharded.set(`user/${at}${ending}`, at)
    // Values come part by part: in one large part they would be in the order in which they were set.
    let longest = 0
    let length = 0
    let last = -1
    for (const value of sharded.values()) {
      length = value > last ? length + 1 : 1
      longest = Math.max(longest, length)
      last = value
    }
    t.ok(longest < 4_000, `${longest} keys in a part with the ending "${ending}"`)
  }
})
