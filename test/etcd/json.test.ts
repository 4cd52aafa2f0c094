// The JSON of requests: integers of 64 bits are exact, and nothing else is changed by that.
import fc from 'fast-check'
import { t } from 'tap'
import { fromJson, parseExactJson } from '../../lib/etcd/wire/json.ts'
import { leaseRequest, putRequest, rangeRequest, watchCreateRequest } from '../../lib/etcd/wire/messages.ts'

t.test('long integers are exact, as numbers and as text', async t => {
  for (const id of [2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n), -7_587_862_094_632_239_123n]) {
    t.equal(fromJson(leaseRequest, parseExactJson(`{"ID":${id}}`)).id, id)
    t.equal(fromJson(leaseRequest, parseExactJson(`{ "ID" : "${id}" }`)).id, id)
  }
  const others = '0.12345678901234567, 1234567890123456789e1, 7'
  t.strictSame(parseExactJson(`[12345678901234567, ${others}]`), [
    12_345_678_901_234_567n,
    ...JSON.parse(`[${others}]`)
  ])
})

t.test('a request that repeats a name, or is nested too deep, is refused', async t => {
  t.throws(() => parseExactJson('{"success":[{}],"success":[]}'), {
    name: 'SyntaxError',
    message: /"success" occurs twice/
  })
  const nested = (levels: number): string => `${'{"a":['.repeat(levels)}${']}'.repeat(levels)}`
  t.ok(parseExactJson(nested(300)))
  for (const levels of [301, 100_000])
    t.throws(() => parseExactJson(nested(levels)), { name: 'SyntaxError', message: /nested more than 600 levels/ })
})

t.test('the name of a choice that is not known counts as none, and other values are refused', async t => {
  const read = (json: object) => fromJson(rangeRequest, json)
  t.equal(read({ sort_order: 'DESCEND' }).sortOrder, 2)
  t.equal(read({ sort_order: 2 }).sortOrder, 2)
  t.equal(read({ sort_order: 'LARGEST' }).sortOrder, 0)
  t.strictSame(fromJson(watchCreateRequest, { filters: ['NODELETE', 'NOTHING'] }).filters, [1])
  for (const wrong of [1.5, true, {}, []]) t.throws(() => read({ sort_order: wrong }), /sort_order must be/)
})

t.test('numbers and bytes that would be stored as something else are refused', async t => {
  t.throws(() => fromJson(rangeRequest, { limit: '9223372036854775808' }), /limit must be/)
  for (const text of ['a', 'YWJjZ', '=', 'YQ===']) t.throws(() => fromJson(putRequest, { value: text }), /base64/, text)
  for (const text of ['', 'YQ==', 'YQ', 'YWI', '_-8=']) t.ok(fromJson(putRequest, { value: text }), text)
})

t.test('strings stay strings, whatever digits they contain', async t => {
  const text = fc
    .array(fc.constantFrom('"', '\\', ',', ':', '\n', '12345678901234567', 'a'))
    .map(parts => parts.join(''))
  fc.assert(
    fc.property(fc.dictionary(text, text), value => {
      const json = `{"long":12345678901234567,"value":${JSON.stringify(value)}}`
      const { value: read } = parseExactJson(json) as { value: object }
      return JSON.stringify(read) === JSON.stringify(value)
    })
  )
  t.throws(() => fromJson(putRequest, parseExactJson('{"key":1234567890123456}')), /key must be base64/)
  t.throws(() => parseExactJson('{"ID":00000000000000001}'), SyntaxError)
})
