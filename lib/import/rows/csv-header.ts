// Finds the header of a CSV file. It is the first line with all columns of the key, so a title and the delimiter need
// no guess.
import { quoteEscaped } from '../../export/columns.ts'
import { type CsvRecord, type CsvSyntax, type Quoting, splitCsv } from './csv-cells.ts'

const delimiters = [',', ';', '\t', '|']
const titleLinesMax = 50

export interface CsvOptions {
  readonly keyColumns: readonly string[]
  readonly quoting?: Quoting | undefined
  /** The name for a first column that has none in the header. */
  readonly firstColumn?: string | undefined
  /** Each row ends with a delimiter, also if the header does not. */
  readonly trailingDelimiter?: boolean | undefined
}

export interface CsvHeader {
  readonly syntax: CsvSyntax
  readonly record: CsvRecord
  /** Null for a column without a name, as spreadsheets write them at the edges of a table. */
  readonly names: readonly (string | null)[]
  /** The text above the header. */
  readonly title: string
}

/** @throws SyntaxError */
export function findHeader(beginning: string, options: CsvOptions): CsvHeader {
  const { keyColumns, quoting = 'double' } = options
  const newline = /^[^\r\n]*\r(?![\r\n])/.test(beginning.replaceAll(/"[^"]*"/g, '').trimStart()) ? '\r' : '\n'
  let widest: readonly (string | null)[] = []
  let start = 0
  for (const line of beginning.split(newline, titleLinesMax)) {
    for (const delimiter of delimiters) {
      const syntax = { delimiter, newline, hasQuotes: quoting === 'double' } as const
      const [record] = splitCsv(beginning.slice(start), syntax, 1)
      if (record === undefined || record.hasBadQuotes) continue
      const names = namesOf(record, options)
      if (keyColumns.every(column => names.includes(column)))
        return {
          syntax,
          record,
          title: checkTitle(beginning.slice(0, start), record, syntax),
          names: checkNames(names, options)
        }
      if (widest.length < 2 && names.length > widest.length) widest = names
    }
    start += line.length + 1
  }
  if (/^\s*(?:row_to_json|to_jsonb?|json_agg)\s/.test(beginning))
    throw new SyntaxError('it begins with the heading that psql prints: run psql with -At')
  const missing = keyColumns.find(column => !widest.includes(column))!
  const found = widest.flatMap(name => (name === null ? [] : quoteEscaped(name))).join(', ')
  const unnamed = widest.length > 1 && !widest[0] ? ', and an unnamed first column, which --first-column can name' : ''
  throw new SyntaxError(
    `no header has the column ${quoteEscaped(missing)} of --key; the first row has ${found}${unnamed}`
  )
}

function namesOf({ cells, isQuoted }: CsvRecord, { firstColumn }: CsvOptions): CsvHeader['names'] {
  const names = cells.map((cell, at) => (isQuoted[at] ? cell : cell.trim() || null))
  return firstColumn !== undefined && !names[0] && names.some(Boolean) ? names.with(0, firstColumn) : names
}

/** A row can have the name of a column as a cell. Taking it for the header would drop all rows above it. */
function checkTitle(title: string, header: CsvRecord, syntax: CsvSyntax): string {
  const filledIn = (record?: CsvRecord): number => record?.cells.filter(cell => cell.trim() !== '').length ?? 0
  const lines = title.split(syntax.newline)
  const at = lines.findIndex(line => filledIn(splitCsv(line, syntax)[0]) >= Math.max(2, filledIn(header)))
  if (at === -1) return title
  const fault = `line ${lines.length} has the columns of --key, but line ${at + 1} looks like the header`
  throw new SyntaxError(`${fault}: correct --key, or remove the lines above the header`)
}

function checkNames(names: CsvHeader['names'], { firstColumn }: CsvOptions): CsvHeader['names'] {
  if (firstColumn !== undefined && names[0] !== firstColumn)
    throw new SyntaxError('its first column has a name in the header: remove --first-column')
  const seen = new Set<string | null>()
  for (const name of names) {
    if (name !== null && seen.has(name)) throw new SyntaxError(`its header has the column ${quoteEscaped(name)} twice`)
    seen.add(name)
  }
  return names
}
