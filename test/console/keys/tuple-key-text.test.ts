// Tuple keys are shown as parts from which `tupleKey` builds the same key again.
import { equal } from 'node:assert/strict'
import fc from 'fast-check'
import t from 'tap'
import { tupleKey } from '../../../lib/client/values/tuple-key.ts'
import { keyOfTupleText, tupleKeyText } from '../../../lib/console/keys/tuple-key-text.ts'

const text = fc.string({
  unit: fc.constantFrom('\0', ' ', '#', '$', '/', '"', '20', '41', '9e', '~', 'é', '😀', 'bff0000000000000'),
  maxLength: 5
})
const recentDate = fc.date({ min: new Date('1999'), max: new Date('2101'), noInvalidDate: true })
const value = fc.oneof(text, fc.double({ noNaN: true }), fc.integer(), recentDate)
const part = fc.oneof(value, fc.record({ descending: value }))

void t.test('each tuple of several parts is recognized, and its text leads back to the key', async () => {
  const property = fc.property(fc.constantFrom('', 'a b/c/'), fc.array(part, { minLength: 2 }), (prefix, parts) => {
    const key = prefix + tupleKey(...parts)
    equal(keyOfTupleText(tupleKeyText(key)!), key)
  })
  fc.assert(property, { numRuns: 1000 })
})

void t.test('no key is shown as a tuple that has another key', async () => {
  const property = fc.property(fc.array(text, { maxLength: 4 }), fields => {
    const key = fields.join('#')
    const shown = tupleKeyText(key)
    equal(shown === null ? key : keyOfTupleText(shown), key)
  })
  fc.assert(property, { numRuns: 3000 })
})

void t.test('parts are shown with their most likely types', async t => {
  const date = new Date('2030-01-07T09:30:00Z')
  t.equal(
    tupleKeyText(`t/by-status/${tupleKey('on hold', { descending: date }, date, 'a/b')}`),
    't/by-status/("on hold", descending 2030-01-07T09:30:00.000Z, 2030-01-07T09:30:00.000Z, "a/b")'
  )
  t.equal(tupleKeyText(tupleKey(0, 19.99, { descending: 4 }, { descending: 'é' })), '(0, 19.99, -4, descending "é")')
  t.equal(tupleKeyText(tupleKey(7)), '(7)')
  t.equal(tupleKeyText(tupleKey('9f86d081884c7d65', '0000000000000007')), '("9f86d081884c7d65", "0000000000000007")')
})

void t.test('other keys are not recognized', async t => {
  for (const key of ['', '#', 'languages/C#', 'user#7', 'a b#c#', 'a$41#b#']) t.equal(tupleKeyText(key), null, key)
  for (const each of ['f(1)', '()', '(copy)', '(01)', '(NaN)', '(1) ', '("\\x")'])
    t.equal(keyOfTupleText(each), null, each)
})
