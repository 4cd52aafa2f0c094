// The sorted map of the example `bullmq` against an array that is sorted anew.
import fc from 'fast-check'
import { t } from 'tap'
import { allowCommand } from '../../../examples/bullmq/state/allowance.ts'
import { type Pages, SortedMap } from '../../../examples/bullmq/state/sorted-map.ts'
import { numberOf, sortable } from '../../../examples/bullmq/state/strings.ts'

class TestPages implements Pages {
  readonly pages = new Map<number, string>()
  #last = 0
  readPage = (number: number): string => this.pages.get(number)!
  removePage = (number: number): unknown => this.pages.delete(number)
  removeTree = (): void => {}
  changePage(number: number, text: string): void {
    this.pages.set(number, text)
  }
  addPage(text: string): number {
    this.pages.set(++this.#last, text)
    return this.#last
  }
}

const key = fc.integer({ min: 0, max: 400 }).map(number => String(number).padStart(20, '-'))
const change = fc.oneof(
  { weight: 6, arbitrary: fc.record({ set: key, length: fc.constantFrom(0, 10, 300, 3000) }) },
  { weight: 4, arbitrary: fc.record({ delete: key }) },
  { weight: 1, arbitrary: fc.constant('save' as const) }
)

t.test('a sorted map has the entries and ranks of a sorted array, also after it has been saved', async t => {
  fc.assert(
    fc.property(fc.array(change, { maxLength: 600, size: 'max' }), changes => {
      allowCommand()
      const pages = new TestPages()
      const model = new Map<string, string>()
      let map = new SortedMap(pages)
      for (const one of changes) {
        if (one === 'save') map = new SortedMap(pages, map.save())
        else if ('set' in one) {
          const value = 'v'.repeat(one.length)
          if (map.set(one.set, value) === model.has(one.set)) throw new Error('set')
          model.set(one.set, value)
        } else if (map.delete(one.delete) !== model.delete(one.delete)) throw new Error('delete')
      }
      const sorted = [...model].toSorted(([one], [other]) => (one < other ? -1 : 1))
      const same = (found: unknown, wanted: unknown): boolean => JSON.stringify(found) === JSON.stringify(wanted)
      if (!same([...map.entries()], sorted)) throw new Error('entries')
      const to = Math.min(90, sorted.length)
      if (!same([...map.entries(3, to, true)], sorted.slice(3, to).toReversed())) throw new Error('backwards')
      if (sorted.some(([name, value], at) => map.rank(name) !== at || map.get(name) !== value)) throw new Error('ranks')
    }),
    { numRuns: 100 }
  )
  t.pass()
})

t.test('numbers as texts have the order of the numbers', async t => {
  const number = fc.double({ noNaN: true })
  fc.assert(
    fc.property(number, number, (one, other) => {
      if (numberOf(sortable(one)) !== one) throw new Error('another number')
      if (sortable(one) < sortable(other) !== one < other) throw new Error('order')
    })
  )
  t.equal(sortable(-0), sortable(0))
  t.equal(sortable(1), '\u{bf}\u{f0}\0\0\0\0\0\0')
})
