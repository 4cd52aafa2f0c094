// The console shows each type of a defined machine's values, and tells them apart.
import { t } from 'tap'
import { differenceLines, fieldTexts, keysOfText, machineValueText } from '../../../lib/console/machine/value-text.ts'

t.test('each type has its own notation', async t => {
  t.equal(machineValueText([1, '1', 1n, -0, Number.NaN, null, undefined]), '[1, "1", 1n, -0, NaN, null, undefined]')
  t.equal(machineValueText([new Date(0), new Date(Number.NaN)]), '[1970-01-01T00:00:00.000Z, Invalid Date]')
  t.equal(machineValueText(new Map([[true, new Set([Uint8Array.of(1, 255)])]])), 'Map([[true, Set([Bytes(01ff)])]])')
  t.equal(machineValueText({ toString: {}, 'a, b': [] }), '{"toString": {}, "a, b": []}')
})

t.test('only the fields of an object become columns', async t => {
  t.strictSame(Object.fromEntries(fieldTexts({ a: 1n, b: 'x' })), { a: '1n', b: '"x"' })
  t.strictSame(Object.fromEntries(fieldTexts([1])), { '(value)': '[1]' })
  t.strictSame(Object.fromEntries(fieldTexts(null)), { '(value)': 'null' })
})

t.test('a difference names the fields that differ, and shows where a long value does', async t => {
  const lines = (before: unknown, after: unknown): string[] => differenceLines(before, after, 30)
  t.strictSame(lines({ a: [{ n: 1 }], b: 1, c: 1 }, { a: [{ n: 1n }], b: 1, toString: {} }), [
    'a.0.n: 1 → 1n',
    'c: 1 → (none)',
    'toString: (none) → {}'
  ])
  t.strictSame(lines(undefined, { a: null }), ['a: (none) → null'])
  t.strictSame(lines([1], { 0: 1 }), ['(value): [1] → {"0": 1}'])
  const shared = 'x'.repeat(20)
  t.strictSame(lines(`${shared.repeat(9)}a`, `${shared.repeat(9)}b`), [`(value): ...${shared}a" → ...${shared}b"`])
})

t.test('a typed key has each meaning that it can have, and one that the console shows is found again', async t => {
  const date = new Date('2030-01-31T12:00Z')
  t.strictSame(keysOfText('1001'), [1001, '1001'])
  t.strictSame(keysOfText('"1001"'), ['1001'])
  t.strictSame(keysOfText('10 downing'), ['10 downing'])
  t.strictSame(keysOfText('2030-01-31T13:00+01:00'), [date, '2030-01-31T13:00+01:00'])
  for (const key of [date, -1.5, '[a', ['2030-01-31', date, 7]]) t.strictSame(keysOfText(machineValueText(key))[0], key)
  t.throws(() => keysOfText('["a", '), { message: /^the filter begins like JSON, but is not valid JSON/ })
})
