// An export and an import together return the same keys and records.
import { Readable } from 'node:stream'
import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import { t } from 'tap'
import { parseColumns, parseTypes, typesText } from '../../lib/export/columns.ts'
import { CsvWriter, JsonRowWriter, type RowWriter } from '../../lib/export/row-writer.ts'
import { tableRecordOf } from '../../lib/export/table-record.ts'
import { readRows } from '../../lib/import/rows/read-rows.ts'
import { freshSeeds } from '../helpers/seeds.ts'

type Records = ReadonlyMap<string, Readonly<Record<string, unknown>>>

function write(writer: RowWriter, entries: Iterable<readonly [key: string, json: string]>): string {
  const records = Array.from(entries, ([key, json]) => tableRecordOf('u/', `u/${key}`, Buffer.from(json)))
  for (const record of records) writer.survey(record)
  return writer.header() + records.map(record => writer.row(record)).join('')
}

async function exportAndImport(writer: RowWriter, records: Records): Promise<Records> {
  const text = write(
    writer,
    Array.from(records, ([key, record]) => [key, JSON.stringify(record)])
  )
  const { key: keyColumns, types, apostrophes } = writer.importTerms()!
  const batches = readRows(Readable.from([Buffer.from(text)]), {
    name: 'FILE',
    into: '',
    keyColumns,
    apostrophes,
    types: types.size === 0 ? types : parseTypes(typesText(types)),
    fromLine: 1,
    refuse: fault => {
      throw new Error(fault)
    },
    warn: () => {},
    suggest: () => {}
  })
  const imported = new Map<string, Record<string, unknown>>()
  for await (const batch of batches)
    for (const { key, value } of batch)
      imported.set(Buffer.from(key).toString(), JSON.parse(Buffer.from(value).toString()))
  return imported
}

const pieces = [
  ...Array.from(',;"\'\n\r\t \\./=-{[é😀\ufeff'),
  '\r\n',
  'id',
  'a',
  '1',
  '007',
  'true',
  'null',
  '\\N',
  '2030-01-07'
]
const text = fc.string({ unit: fc.constantFrom(...pieces), maxLength: 4 })
const number = fc.oneof(fc.integer({ min: -2, max: 2 }), fc.double({ noNaN: true, noDefaultInfinity: true }))
const date = fc.date({ noInvalidDate: true }).map(each => each.toISOString())
const time = fc.constantFrom('2030-01-07T09:30:00+01:00', '2030-01-07 09:30:00')
const kinds = [
  text,
  number,
  date,
  time,
  fc.boolean(),
  fc.jsonValue({ maxDepth: 2 }),
  fc.constantFrom('\0', '\ud800', 'a')
]
const name = fc.oneof(text, fc.constantFrom('__proto__', 'constructor', '0', 'a:text', 'a:b,c'))
const column = fc.tuple(name, fc.constantFrom(...kinds), fc.subarray([null, undefined]))

/** The keys come from no field, from one, or from two. Each record has its own order of fields. */
const tables: fc.Arbitrary<Records> = fc
  .tuple(fc.array(column, { maxLength: 4 }), fc.nat(2))
  .chain(([columns, keyFields]) => {
    const cells = columns.map(([, kind, gaps]) => fc.oneof(kind, kind, ...gaps.map(gap => fc.constant(gap))))
    const positions = Array.from({ length: columns.length + keyFields }, (_, at) => at)
    const order = fc.oneof(fc.constant(positions), fc.shuffledSubarray(positions, { minLength: positions.length }))
    const row = fc.tuple(fc.oneof(text.filter(Boolean), number), fc.nat(3), fc.tuple(...cells), order)
    return fc.array(row, { minLength: 1, maxLength: 5 }).map(rows => {
      const entries = rows.map(([id, part, values, order]) => {
        const fields = [
          ...columns.map(([name], at) => [name, values[at]]),
          ...Object.entries({ id, part }).slice(0, keyFields)
        ]
        return [
          keyFields === 2 ? `${id}/${part}` : String(id),
          JSON.parse(JSON.stringify(Object.fromEntries(order.map(at => fields[at]!))))
        ] as const
      })
      return new Map(entries)
    })
  })

function withoutNulls(records: Records): unknown {
  return Array.from(records, ([key, record]) => [
    key,
    new Map(Object.entries(record).filter(([, value]) => value !== null))
  ])
}

t.test('an export and an import return the same records', async t => {
  const property = fc.asyncProperty(tables, async records => {
    const csv = new CsvWriter(true)
    const [fromRows, fromCsv] = [
      await exportAndImport(new JsonRowWriter(), records),
      await exportAndImport(csv, records)
    ]
    // The only warning of an exact table is that null and an absent field look the same.
    const isSame =
      csv.warnings().length === 0
        ? isDeepStrictEqual(fromCsv, records)
        : isDeepStrictEqual(withoutNulls(fromCsv), withoutNulls(records))
    const isGuardUndone = isDeepStrictEqual(await exportAndImport(new CsvWriter(false), records), fromCsv)
    return isSame && isGuardUndone && isDeepStrictEqual(fromRows, records)
  })
  for (const seed of [1, ...freshSeeds(1)]) await t.resolves(fc.assert(property, { seed, numRuns: 200 }))
})

t.test('names and texts with apostrophes and formulas return, with and without guards', async t => {
  const risky = fc.string({ unit: fc.constantFrom(...Array.from(`''';\t\r\n" =+a`)), minLength: 1, maxLength: 6 })
  const property = fc.asyncProperty(risky, risky, risky, fc.boolean(), async (key, name, text, isExact) => {
    const records = new Map([[key, { [name]: text, list: [text] }]])
    return isDeepStrictEqual(await exportAndImport(new CsvWriter(isExact), records), records)
  })
  for (const seed of [1, ...freshSeeds(1)]) await t.resolves(fc.assert(property, { seed, numRuns: 500 }))
})

t.test('a row that looks like the footer of psql returns', async t => {
  const records = new Map([['(2 rows)', { id: '(2 rows)' }]])
  t.strictSame(await exportAndImport(new CsvWriter(true), records), records)
})

t.test('an export keeps all digits, and only texts get an apostrophe', async t => {
  const entries = [['-k', '{\n"n": -9007199254740993, "a": [1.50], "=b": " @x"}']] as const
  t.equal(write(new CsvWriter(false), entries), "(key),n,a,'=b\n'-k,-9007199254740993,[1.50],' @x\n")
  t.equal(write(new JsonRowWriter(), entries), '{"(key)":"-k","n": -9007199254740993, "a": [1.50], "=b": " @x"}\n')
})

t.test('chosen columns keep their order, whichever order the records have', async t => {
  const entries = [
    ['1', '{"b":1.50,"id":1,"7":"x"}'],
    ['2', '{"id":2,"7":"y"}']
  ] as const
  const csv = new CsvWriter(true, parseColumns('--columns', 'id, 7,"c,d",b'))
  t.equal(write(csv, entries), 'id,7,"c,d",b\n1,x,,1.50\n2,y,,\n')
  t.strictSame(csv.importTerms()?.key, ['id'])
  t.strictSame(csv.warnings(), ["no record has the field 'c,d', which --columns names"])
  const rows = new JsonRowWriter(['b', '7', '(key)'])
  t.equal(write(rows, entries), '{"b":1.50,"7":"x","(key)":"1"}\n{"7":"y","(key)":"2"}\n')
  t.strictSame([rows.importTerms()?.key, rows.warnings()], [['(key)'], []])
  t.equal(write(new CsvWriter(true, ['7', '(key)']), entries), '7,(key)\nx,1\ny,2\n')
})

t.test('no text begins a formula, whichever delimiter a spreadsheet splits at', async t => {
  const risky = fc.string({ unit: fc.constantFrom(...Array.from(',;\t\r\n" =+-@a')), maxLength: 6 })
  const record = fc.dictionary(risky, fc.oneof(risky, fc.array(risky, { maxLength: 2 })), { maxKeys: 3 })
  const property = fc.property(
    fc.array(record, { maxLength: 3 }),
    fc.constantFrom(',', ';', '\t'),
    (records, delimiter) => {
      const csv = write(
        new CsvWriter(false),
        records.map((each, at) => [`k${at}`, JSON.stringify(each)])
      )
      // For a spreadsheet, a quotation mark has a meaning only at the beginning of a cell.
      const cells = csv.matchAll(new RegExp(`(?:"((?:[^"]|"")*)")?([^${delimiter}\r\n]*)[^]`, 'g'))
      return Array.from(cells).every(([, quoted = '', rest]) => !/^ *[=+\-@]/.test(quoted + rest))
    }
  )
  t.doesNotThrow(() => fc.assert(property, { seed: 1, numRuns: 1_000 }))
  const entries = [['k', '{"a":"hi;=6*7; ho","b":[";@x",-1]}']] as const
  t.equal(write(new CsvWriter(false), entries), `(key),a,b\nk,"hi;'=6*7; ho","["";'@x"",-1]"\n`)
  t.notMatch(write(new CsvWriter(true), entries), /'/)
})

t.test('records that fit no table are refused', async t => {
  const map = JSON.stringify(Object.fromEntries(Array.from({ length: 1_601 }, (_, at) => [`f${at}`, 1])))
  const refusals = [
    ['1', '[]', /not a JSON object/],
    ['', '{}', /its key is the prefix/],
    ['1', '{"(key)":1}', /has a field named \(key\)/],
    ['1', '{"\\u0000":1}', /the name of the field '\\u0000'/],
    ['1', map, /more than 1600 different fields/]
  ] as const
  for (const [key, json, message] of refusals) t.throws(() => write(new CsvWriter(true), [[key, json]]), { message })
})
