// The keys of a mirror against a sorted array.
import fc from 'fast-check'
import { t } from 'tap'
import { SortedKeys } from '../../../lib/client/watch/sorted-keys.ts'

const letters = ['', '\0', 'a', '\u00e9', '\uff5e', '\u{1f600}', '\u{1f601}']
const allKeys = letters
  .flatMap(first => letters.flatMap(last => Array.from({ length: 40 }, (_, at) => `${first}${at}${last}`)))
  .toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
const position = fc.nat(allKeys.length - 1)
const change = fc.record({ isAdded: fc.boolean(), from: position, count: position, steps: fc.nat(300) })

t.test('each step of a loop yields the next key in the order of the bytes, whatever has changed', async t => {
  const property = fc.property(position, fc.array(change, { minLength: 6 }), (first, changes) => {
    const keys = new SortedKeys()
    const isPresent = allKeys.map(() => false)
    let [loop, next] = [keys.from(allKeys[first]!), first]
    for (const { isAdded, from, count, steps } of changes) {
      for (let offset = 0; offset <= count; offset++) {
        const at = (from + offset) % allKeys.length
        if (isPresent[at] !== isAdded) keys[isAdded ? 'add' : 'delete'](allKeys[at]!)
        isPresent[at] = isAdded
      }
      for (let step = 0; step < steps; step++) {
        const at = isPresent.indexOf(true, next)
        if (loop.next().value !== allKeys[at]) return false
        if (at === -1) loop = keys.from('')
        next = at + 1
      }
    }
    return [...keys.from('')].join() === allKeys.filter((_, at) => isPresent[at]).join()
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 30 }))
})
