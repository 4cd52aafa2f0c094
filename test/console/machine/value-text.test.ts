// The console shows each type of a defined machine's values, and tells them apart.
import { t } from 'tap'
import { fieldTexts, machineValueText } from '../../../lib/console/machine/value-text.ts'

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
