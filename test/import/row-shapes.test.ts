// The record of a row does not depend on the rows before it, whichever fields they have, and in whichever order.
import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import fc from 'fast-check'
import { t } from 'tap'
import { parseTypes } from '../../lib/export/columns.ts'
import { readRows } from '../../lib/import/rows/read-rows.ts'
import { freshSeeds } from '../helpers/seeds.ts'

type Field = readonly [name: string, value: string | number]

const keyNames = ['shop', 'id']
const otherNames = ['from', 'to', 'total']
const allNames = [...keyNames, ...otherNames]
const conversions = { text: String, number: Number }

const shuffled = (names: string[]) => fc.shuffledSubarray(names, { minLength: names.length })
const shape = fc.oneof(
  shuffled(allNames),
  fc.subarray(otherNames).chain(names => shuffled([...keyNames, ...names])),
  fc.subarray(otherNames).map(names => [...keyNames, ...names])
)

/** Each cell has another value. The first row has all fields, since `--types` may only name those that occur. */
const tables: fc.Arbitrary<Field[][]> = fc
  .tuple(shuffled(allNames), fc.array(shape, { minLength: 1, maxLength: 6 }), fc.subarray(allNames))
  .map(([first, rest, quoted]) =>
    [first, ...rest].map((names, row) =>
      names.map((name, at) => [name, (quoted.includes(name) ? String : Number)(10 * row + at)])
    )
  )

t.test('each value of a JSON row keeps its name, gets the type of that name, and has its place in the key', async t => {
  const types = fc.dictionary(fc.constantFrom(...allNames), fc.constantFrom('text', 'number'), { minKeys: 1 })
  const property = fc.asyncProperty(tables, shuffled(keyNames), types, async (rows, keyColumns, types) => {
    const file = rows.map(row => JSON.stringify(Object.fromEntries(row))).join('\n')
    const batches = readRows(Readable.from([Buffer.from(file)]), {
      name: 'FILE',
      into: '',
      keyColumns,
      types: parseTypes(Array.from(Object.entries(types), pair => pair.join(':')).join()),
      fromLine: 1,
      refuse: fault => assert.fail(fault),
      warn: () => {},
      suggest: () => {}
    })
    const imported: string[][] = []
    for await (const batch of batches)
      for (const { key, value } of batch) imported.push([key, value].map(bytes => Buffer.from(bytes).toString()))
    const convert = ([name, value]: Field): Field => [name, types[name] ? conversions[types[name]](value) : value]
    const expected = rows
      .map(row => Object.fromEntries(row.map(convert)))
      .map(record => [keyColumns.map(name => record[name]).join('/'), JSON.stringify(record)])
    assert.deepEqual(imported, expected)
  })
  for (const seed of [1, ...freshSeeds(1)]) await t.resolves(fc.assert(property, { seed, numRuns: 50 }))
})
