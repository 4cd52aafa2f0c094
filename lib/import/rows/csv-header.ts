// Finds the header of a CSV file. It is the first line with all columns of the key, so a title and the delimiter need
// no guess.
import { quoteEscaped } from '../../export/columns.ts'
import { type ApostropheChoice, withoutGuards } from '../../export/formula-guard.ts'
import { refuseCell } from '../cells/cell-error.ts'
import type { NullMarker } from '../cells/null-markers.ts'
import { findColumn } from './column-names.ts'
import {
  type CsvRecord,
  type CsvSyntax,
  hasUnquotedComma,
  isEmptyRecord,
  type Quoting,
  spacedComma,
  splitCsv
} from './csv-cells.ts'

const delimiters = [spacedComma, ',', ';', '\t', '|']
const titleLinesMax = 50
/** One of this many rows must show that the rows have spaces after their commas. */
const spacingRowsMax = 100

export interface CsvOptions {
  readonly keyColumns: readonly string[]
  readonly quoting?: Quoting | undefined
  readonly apostrophes?: ApostropheChoice | undefined
  readonly nullMarkers?: readonly NullMarker[] | undefined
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
  const { keyColumns } = options
  let widest: CsvHeader['names'] = []
  let inOtherCase: CsvHeader | undefined
  for (const header of possibleHeaders(beginning, options)) {
    const { names } = header
    if (keyColumns.every(column => names.includes(column))) return checkHeader(header, options)
    if (keyColumns.every(column => findColumn(column, names) !== null)) inOtherCase ??= header
    if (widest.length < 2 && names.length > widest.length) widest = names
  }
  if (inOtherCase !== undefined) return checkHeader(inOtherCase, options)
  if (/^\s*(?:row_to_json|to_jsonb?|json_agg)\s/.test(beginning))
    throw new SyntaxError('it begins with the heading that psql prints: run psql with -At')
  // A column of the key may have an apostrophe.
  for (const name of widest) if (name !== null) textOfCell(name, options)
  const missing = keyColumns.find(column => findColumn(column, widest) === null)!
  const found = widest.flatMap(name => (name === null ? [] : quoteEscaped(name))).join(', ')
  const unnamed = widest.length > 1 && !widest[0] ? ', and an unnamed first column, which --first-column can name' : ''
  throw new SyntaxError(
    `no header has the column ${quoteEscaped(missing)} of --key; the first row has ${found}${unnamed}`
  )
}

/** An export adds an apostrophe before a formula, but the apostrophe can also belong to the text. @throws CellError */
export function textOfCell(cell: string, { apostrophes }: CsvOptions): string {
  const text = apostrophes === 'keep' ? cell : withoutGuards(cell)
  if (text === cell || apostrophes === 'remove') return text
  const choices = 'add --apostrophes remove if an export has added it, or --apostrophes keep if it belongs to the text'
  refuseCell(cell, `has an apostrophe that may only keep a spreadsheet from running a formula: ${choices}`)
}

/** Reads each of the first lines with each delimiter. */
function* possibleHeaders(beginning: string, options: CsvOptions): Generator<CsvHeader> {
  const { quoting = 'double' } = options
  const newline = /^[^\r\n]*\r(?![\r\n])/.test(beginning.replaceAll(/"[^"]*"/g, '').trimStart()) ? '\r' : '\n'
  let start = 0
  for (const line of beginning.split(newline, titleLinesMax)) {
    const [title, table] = [beginning.slice(0, start), beginning.slice(start)]
    for (const delimiter of delimiters) {
      const syntax = { delimiter, newline, hasQuotes: quoting === 'double' } as const
      const [record] = splitCsv(table, syntax, 1)
      if (record === undefined || record.hasBadQuotes) continue
      const header = { syntax, record, title, names: namesOf(record, options) }
      if (delimiter !== spacedComma || isSpaced(header, table.slice(record.text.length), options)) yield header
    }
    start += line.length + 1
  }
}

/**
 * Whether a space follows each comma of the header, and also precedes the first unquoted value after a comma. A header
 * with spaces may stand above rows without them, and a text of `--null` may have spaces in any file.
 */
function isSpaced({ record, syntax }: CsvHeader, rows: string, { nullMarkers = [] }: CsvOptions): boolean {
  if (record.cells.length < 2 || hasUnquotedComma(record)) return false
  const isValue = (cell: string): boolean => cell !== '' && !nullMarkers.some(({ text }) => text === cell.trim())
  for (const row of splitCsv(rows, { ...syntax, delimiter: ',' }, spacingRowsMax)) {
    const first = row.cells.find((cell, at) => at > 0 && !row.isQuoted[at] && isValue(cell))
    if (first !== undefined && !isEmptyRecord(row)) return first.startsWith(' ')
  }
  return false
}

function checkHeader({ syntax, record, title, names }: CsvHeader, options: CsvOptions): CsvHeader {
  return { syntax, record, title: checkTitle(title, record, syntax), names: checkNames(names, options) }
}

function namesOf({ cells, isQuoted }: CsvRecord, { firstColumn, apostrophes }: CsvOptions): CsvHeader['names'] {
  const written = cells.map((cell, at) => (isQuoted[at] ? cell : cell.trim() || null))
  const names = apostrophes === 'remove' ? written.map(name => name && withoutGuards(name)) : written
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

function checkNames(names: CsvHeader['names'], options: CsvOptions): CsvHeader['names'] {
  const { firstColumn } = options
  if (firstColumn !== undefined && names[0] !== firstColumn)
    throw new SyntaxError('its first column has a name in the header: remove --first-column')
  const seen = new Set<string | null>()
  for (const name of names) {
    if (name !== null && seen.has(name)) throw new SyntaxError(`its header has the column ${quoteEscaped(name)} twice`)
    if (name !== null) textOfCell(name, options)
    seen.add(name)
  }
  return names
}
