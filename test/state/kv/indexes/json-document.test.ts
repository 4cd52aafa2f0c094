// The scanner of the machine agrees with `JSON.parse`, on valid texts and on texts that are almost valid.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { absent, JsonDocument } from '../../../../lib/state/kv/indexes/json-document.ts'
import { anyCodePoint } from '../../../helpers/arbitrary-code-point.ts'

const asBytes = (text: string): string => Buffer.from(text).toString('latin1')
const isObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
/** `Buffer` replaces a lone surrogate, so these have a test of their own. */
const isWellFormed = (text: string): boolean => !/\p{Cs}/u.test(text)

function assertValue(document: JsonDocument, at: number, value: unknown): void {
  const elements = document.distinctElements(at)
  assert.equal(elements !== null, Array.isArray(value))
  assert.equal(document.find(at, ['no such name', 'a']), absent)
  if (typeof value !== 'string') assert.equal(document.scalar(at), typeof value === 'object' ? null : value)
  else if (isWellFormed(value)) assert.equal(document.scalar(at), asBytes(value))
  if (Array.isArray(value)) assertElements(document, elements!, value)
  if (!isObject(value)) return assert.equal(document.find(at, ['']), absent)
  for (const [name, member] of Object.entries(value))
    if (isWellFormed(name)) assertValue(document, document.find(at, [asBytes(name)]), member)
}

/** The positions are in order, each of them has one of the values, and each value is at one of them. */
function assertElements(document: JsonDocument, positions: readonly number[], values: readonly unknown[]): void {
  const isAt = (at: number, value: unknown): boolean => {
    try {
      assertValue(document, at, value)
      return true
    } catch {
      return false
    }
  }
  assert(positions.length <= values.length && positions.every((at, number) => at > (positions[number - 1] ?? 0)))
  assert(positions.every(at => values.some(value => isAt(at, value))))
  assert(values.every(value => positions.some(at => isAt(at, value))))
}

/** Returns whether the text is a valid object. */
function assertAgrees(text: string): boolean {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {}
  const document = new JsonDocument(asBytes(text))
  assert.equal(document.root !== absent, isObject(value), text)
  if (isObject(value)) assertValue(document, document.root, value)
  return isObject(value)
}

const space = fc.constantFrom('', '', '', ' ', '\t', '\r\n')
const escaped = (text: string): string =>
  text.replaceAll(/[^]/g, unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
const character = fc.oneof(
  fc.constantFrom(
    ...String.raw`a b , : } ] é 😀 \" \\ \/ \b \f \n \r \t \\u \u007F \u0080 \u07ff \u0800 \uFFFF \uD800\uDC00`.split(
      ' '
    ),
    ' '
  ),
  fc.string({ unit: anyCodePoint, maxLength: 1 }).map(escaped)
)
const string = fc.array(character, { maxLength: 4 }).map(each => `"${each.join('')}"`)
/** Some versions of `JSON.parse` get escaped names wrong, so these have a test of their own too. */
const name = fc.constantFrom('"a"', '"b"', '""', '"é"', '"__proto__"')
const literal = fc.oneof(
  fc.constantFrom(...'true false null 0 -0 10 1.50 1E+2 1e-2 1e999'.split(' ')),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map(String)
)
const joined = (...parts: fc.Arbitrary<string>[]) => fc.tuple(...parts).map(each => each.join(''))
const { object } = fc.letrec<Record<'value' | 'object' | 'array', string>>(tie => ({
  value: joined(space, fc.oneof({ maxDepth: 3 }, literal, string, tie('array'), tie('object')), space),
  array: fc.array(tie('value'), { maxLength: 3 }).map(each => `[${each.join() || ' '}]`),
  object: fc
    .array(joined(space, name, space, fc.constant(':'), tie('value')), { maxLength: 4 })
    .map(each => `{${each.join()}}`)
}))

t.test('it finds every value of a valid object', async t => {
  t.doesNotThrow(() => fc.assert(fc.property(joined(space, object, space), assertAgrees), { numRuns: 1_500 }))
})

t.test('it accepts a changed text exactly if that is still a valid object', async t => {
  const inserted = fc.constantFrom('', ...'{}[]",:\\01.-+eEux \n\x1f\x0b\u00a0\ufeff'.split(''))
  const outcomes = new Set<boolean>()
  const agrees = (text: string, at: number, removed: number, insert: string): void => {
    const characters = Array.from(text)
    outcomes.add(assertAgrees(characters.toSpliced(at % (characters.length + 1), removed, insert).join('')))
  }
  fc.assert(fc.property(object, fc.nat(), fc.nat(2), inserted, agrees), { numRuns: 6_000 })
  t.equal(outcomes.size, 2)
  t.notOk(
    ['', '1', '[{}]', '{}{}', '{},', '{"a":1,}', '{"a":[1,]}', '{"a":[}}', '{"a":"\x1f"}', '{"a":"'].some(assertAgrees)
  )
})

t.test('a long string ends at its quote, and may not contain a control character', async t => {
  const withEnd = (end: string): boolean => assertAgrees(`{"a":"${'x é'.repeat(10)}${end}","b":1}`)
  t.strictSame(['', '\\"y', '\\\\', '\x1f', '"', '\\x'].map(withEnd), [true, true, true, false, false, false])
})

t.test('escaped names, lone surrogates and deep values', async t => {
  const deep = '['.repeat(200_000) + ']'.repeat(200_000)
  const document = new JsonDocument(String.raw`{"deep":${deep},"\u0061\n":{"\\":"\ud800\ud801x\udc00"}}`)
  t.equal(document.scalar(document.find(document.root, ['a\n', '\\'])), '\xed\xa0\x80\xed\xa0\x81x\xed\xb0\x80')
})
