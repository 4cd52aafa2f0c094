// The search for values that JSON does not preserve.
import { runInNewContext } from 'node:vm'
import fc from 'fast-check'
import { t } from 'tap'
import { jsonBytes, jsonValue } from '../../lib/base/json-bytes.ts'
import { valueDifference } from '../../lib/client/values/value-difference.ts'
import { findNonJsonValue } from '../../lib/state/application/non-json-value.ts'

void t.test('a value is found exactly if JSON changes the state', async t => {
  const kinds = { withDate: true, withMap: true, withSet: true, withTypedArray: true, withNullPrototype: true }
  const property = fc.property(fc.anything({ ...kinds, withSparseArray: true, withBoxedValues: true }), state => {
    const isPreserved = valueDifference(state, jsonValue(jsonBytes(state))) === null
    return isPreserved === (findNonJsonValue(state, Infinity) === null)
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 500 }))
})

void t.test('the result has the type and only the top-level field', async t => {
  const values = { Set: new Set(), Date: new Date(0), URL: new URL('a:b'), NaN: 0 / 0, function: () => {}, undefined }
  for (const [type, value] of Object.entries(values))
    t.strictSame(findNonJsonValue({ rooms: { secret: [value, 1] }, count: 1 }, 10), { type, field: 'rooms' })
  t.strictSame(findNonJsonValue(new Map(), 10), { type: 'Map', field: null })
  t.equal(findNonJsonValue(runInNewContext('({ list: [{}, []], absent: undefined })'), 10), null)
})

void t.test('an array that is used as a dictionary is found', async t => {
  const users = Object.assign([], { ann: 1 })
  t.strictSame(findNonJsonValue({ users }, 10), { type: 'Array with named properties', field: 'users' })
  t.equal(findNonJsonValue({ users: Object.assign([], { ann: undefined }) }, 10), null)
})

void t.test('the search keeps its limit, and long lists hide neither another field nor their newest item', async t => {
  let reads = 0
  const item = {
    get id() {
      return ++reads
    }
  }
  const list = Array.from({ length: 10_000 }, () => item)
  t.equal(findNonJsonValue({ list }, 100), null)
  t.ok(reads > 0 && reads <= 100)
  t.equal(findNonJsonValue({ before: list, rooms: { a: [new Set()] }, after: list }, 100)?.field, 'rooms')
  t.equal(findNonJsonValue({ list: [...list, { at: new Date(0) }] }, 100)?.type, 'Date')
})
