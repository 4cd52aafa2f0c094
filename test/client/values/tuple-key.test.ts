// Keys made of tuples sort like their values.
import { equal } from 'node:assert/strict'
import fc from 'fast-check'
import t from 'tap'
import { tupleKey } from '../../../lib/client/values/tuple-key.ts'

const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b))
const text = fc.string({
  unit: fc.constantFrom('\0', ' ', '#', '$', '%', '2', 'a', '~', 'é', '\uffff', '😀'),
  maxLength: 3
})
const number = fc.oneof(fc.double({ noNaN: true }), fc.integer({ min: -2, max: 2 }))
const date = fc.date({ noInvalidDate: true })
/** The values that two tuples have at one position, and whether it is descending. */
const position = fc.tuple(fc.oneof(fc.tuple(text, text), fc.tuple(number, number), fc.tuple(date, date)), fc.boolean())

function orderOf(a: string | number | Date, b: string | number | Date): number {
  if (typeof a === 'string') return byBytes(a, String(b))
  return Number(Number(a) > Number(b)) - Number(Number(a) < Number(b))
}

void t.test('keys compare like their tuples, and are prefixes only of tuples that continue them', async () => {
  const property = fc.property(fc.array(position, { minLength: 1, maxLength: 4 }), positions => {
    const keyOf = (side: 0 | 1, length = positions.length): string =>
      tupleKey(...positions.slice(0, length).map(([pair, down]) => (down ? { descending: pair[side] } : pair[side])))
    const orders = positions.map(([[a, b], down]) => (down ? orderOf(b, a) : orderOf(a, b)))
    equal(byBytes(keyOf(0), keyOf(1)), orders.find(order => order !== 0) ?? 0)
    equal(keyOf(1).startsWith(keyOf(0, 1)), orders[0] === 0)
  })
  fc.assert(property, { numRuns: 5000 })
})

void t.test('the format of stored keys stays the same', async t => {
  const key = tupleKey('a b', 1, -0, new Date(-1), { descending: 'a' }, { descending: 1 })
  t.equal(key, 'a$20b#bff0000000000000#8000000000000000#400fffffffffffff#9e~#400fffffffffffff#')
})

void t.test('parts without an order are refused', async t => {
  for (const part of [Number.NaN, new Date(Number.NaN), null, undefined, true, 1n, ['a'], { descending: {} }]) {
    t.throws(() => tupleKey(part as never), { code: 'BAD_REQUEST' })
  }
})
