// How the command line and the console read filters, and show definitions and records.
import t from 'tap'
import { filterText, stringReadings } from '../../lib/collection/admin/filter.ts'
import { definitionText, problemTexts } from '../../lib/collection/admin/index-text.ts'
import { matchesExactly } from '../../lib/collection/admin/patterns.ts'
import { recordTable } from '../../lib/collection/admin/record-table.ts'
import { readDefinition } from '../../lib/protocol/kv/indexes/definition.ts'
import { definitionOf } from '../helpers/machine/index-requests.ts'

const definition = readDefinition(definitionOf('r/', ['items.[].sku', '-address.zip']))

void t.test('a definition shows nested paths as a program writes them', async t => {
  t.equal(definitionText(definition), 'items[].sku, -address.zip')
})

void t.test('digits are a number, except as the beginning of a string', async t => {
  const textOf = (relation: 'gt' | 'startsWith'): string =>
    filterText(definition, { values: ['5'], bounds: [{ relation, text: '10' }] })
  t.equal(textOf('gt'), 'items.sku = 5 and address.zip > 10')
  t.equal(textOf('startsWith'), 'items.sku = 5 and address.zip starting with "10"')
  t.strictSame(stringReadings({ values: ['a', '5'], bounds: [] }), [{ values: ['a', '"5"'], bounds: [] }])
})

void t.test('null is a value of its own, unless it is quoted', async t => {
  t.equal(
    filterText(definition, { values: ['null', '"null"'], bounds: [] }),
    'items.sku = null and address.zip = "null"'
  )
})

void t.test('a namespace must end where the pattern ends', async t => {
  const pattern = [Buffer.from('t/'), Buffer.from('/r/')]
  const prefixes = ['t/1/r/', 't/1/r', 't/1/r/x', 'u/1/r/', '']
  t.same(
    prefixes.filter(prefix => matchesExactly(pattern, Buffer.from(prefix))),
    ['t/1/r/']
  )
  t.ok(matchesExactly([Buffer.alloc(0)], Buffer.alloc(0)))
})

void t.test('a dropped index has no problems left to solve', async t => {
  const problemsIn = (state: string): string[] => problemTexts({ state, duplicates: 2, oversized: 1 } as never)
  t.same(problemsIn('ready'), ['2 duplicates', '1 oversized record'])
  t.same(problemsIn('dropping'), [])
})

void t.test('a table shows each value as it is stored', async t => {
  const values = ['{"id":9007199254740993,"a":"","__proto__":[{"b":",}"},1]}', '{"a":"null"}', '{oops'].map(text =>
    Buffer.from(text)
  )
  t.same(recordTable([...values, Buffer.of(255, 0)], []), {
    columns: ['id', 'a', '__proto__', '(value)'],
    rows: [
      ['9007199254740993', '""', '[{"b":",}"},1]', ''],
      ['', '"null"', '', ''],
      ['', '', '', '{oops'],
      ['', '', '', '(2 bytes)']
    ],
    omitted: 0
  })
  const maps = Array.from({ length: 32 }, (_, at) => Buffer.from(`{"${at}":1}`))
  t.match(recordTable(maps, []), { columns: { length: 30 }, omitted: 2 })
})
