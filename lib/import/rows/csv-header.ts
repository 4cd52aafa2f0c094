// Finds the header of a CSV file. It is the first line with all columns of the key, so a title and the delimiter need
// no guess.
import { quoteEscaped } from '../../export/columns.ts'
import { type CsvRecord, type CsvSyntax, splitCsv } from './csv-cells.ts'

const delimiters = [',', ';', '\t', '|']
const titleLinesMax = 50

export interface CsvHeader {
  readonly syntax: CsvSyntax
  readonly record: CsvRecord
  /** Null for a column without a name, as spreadsheets write them at the edges of a table. */
  readonly names: readonly (string | null)[]
  /** The text above the header. */
  readonly title: string
}

/** @throws SyntaxError */
export function findHeader(beginning: string, keyColumns: readonly string[]): CsvHeader {
  const newline = /^[^\r\n]*\r(?![\r\n])/.test(beginning.replaceAll(/"[^"]*"/g, '').trimStart()) ? '\r' : '\n'
  let widest: readonly (string | null)[] = []
  let start = 0
  for (const line of beginning.split(newline, titleLinesMax)) {
    for (const delimiter of delimiters) {
      const syntax = { delimiter, newline } as const
      const [record] = splitCsv(beginning.slice(start), syntax, 1)
      if (record === undefined || record.hasBadQuotes) continue
      const names = record.cells.map((cell, at) => (record.isQuoted[at] ? cell : cell.trim() || null))
      if (keyColumns.every(column => names.includes(column)))
        return {
          syntax,
          record,
          title: checkTitle(beginning.slice(0, start), record, syntax),
          names: checkNames(names)
        }
      if (widest.length < 2 && names.length > widest.length) widest = names
    }
    start += line.length + 1
  }
  if (/^\s*(?:row_to_json|to_jsonb?|json_agg)\s/.test(beginning))
    throw new SyntaxError('it begins with the heading that psql prints: run psql with -At')
  const missing = keyColumns.find(column => !widest.includes(column))!
  const found = widest.flatMap(name => (name === null ? [] : quoteEscaped(name))).join(', ')
  throw new SyntaxError(`no header has the column ${quoteEscaped(missing)} of --key; the first row has ${found}`)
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

function checkNames(names: readonly (string | null)[]): readonly (string | null)[] {
  const seen = new Set<string | null>()
  for (const name of names) {
    if (name !== null && seen.has(name)) throw new SyntaxError(`its header has the column ${quoteEscaped(name)} twice`)
    seen.add(name)
  }
  return names
}
