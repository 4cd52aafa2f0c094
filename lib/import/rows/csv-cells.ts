// Splits CSV into rows and cells with Papa Parse, and adds what that does not report: which cells were quoted.
import Papa from 'papaparse'

/** `double` is the quoting of RFC 4180. `backslash` is the text format of PostgreSQL's COPY and of MySQL. */
export const quotings = ['double', 'none', 'backslash'] as const
export type Quoting = (typeof quotings)[number]

/** The delimiter of a file that somebody has typed. */
export const spacedComma = ', '

export interface CsvSyntax {
  readonly hasQuotes: boolean
  readonly delimiter: string
  /** A carriage return before a line feed is dropped, so a file may mix both line endings. */
  readonly newline: '\n' | '\r'
}

export interface CsvRecord {
  /** The text of the row with its line ending. */
  readonly text: string
  readonly cells: readonly string[]
  readonly isQuoted: readonly boolean[]
  readonly hasBadQuotes: boolean
}

/** Returns the rows of a text, at most `rowsMax`. The last one is incomplete if the text is. */
export function splitCsv(text: string, syntax: CsvSyntax, rowsMax = Number.POSITIVE_INFINITY): CsvRecord[] {
  const records: CsvRecord[] = []
  let start = 0
  // The parser drops one byte order mark, which must not be a character of the text.
  Papa.parse<string[]>(`\ufeff${text}`, {
    delimiter: syntax.delimiter,
    newline: syntax.newline,
    // No text has a zero character.
    quoteChar: syntax.hasQuotes ? '"' : '\0',
    // The fast mode splits the whole text, even if only its first row is wanted.
    fastMode: false,
    step: ({ data, errors, meta: { cursor } }, parser) => {
      records.push(recordOf(text.slice(start, cursor), data, errors.length > 0, syntax))
      start = cursor
      if (records.length === rowsMax) parser.abort()
    }
  })
  return records
}

function recordOf(text: string, cells: string[], hasBadQuotes: boolean, syntax: CsvSyntax): CsvRecord {
  let at = 0
  const isQuoted = cells.map(cell => {
    const hasQuotes = syntax.hasQuotes && text[at] === '"'
    const end = hasQuotes ? text.indexOf(syntax.delimiter, at + cell.length + quotesIn(cell) + 2) : at + cell.length
    at = end + syntax.delimiter.length
    return hasQuotes
  })
  const last = cells.length - 1
  while (!isQuoted[last] && cells[last]!.endsWith('\r')) cells[last] = cells[last]!.slice(0, -1)
  return { text, cells, isQuoted, hasBadQuotes }
}

export function isEmptyRecord({ cells, isQuoted, hasBadQuotes }: CsvRecord): boolean {
  return !hasBadQuotes && cells.every((cell, at) => (isQuoted[at] ? cell : cell.trim()) === '')
}

/** Before a quoted or an empty cell, a comma is a delimiter even without its space. This adds those spaces. */
export function completeSpaces(rows: string, { hasQuotes }: CsvSyntax, isLast: boolean): string {
  const pattern = hasQuotes ? /(?<=^|[\r\n]|, ?)"[^"]*(?:""[^"]*)*"?|,(?=[",\r\n])/g : /,(?=[,\r\n])/g
  const text = rows.replaceAll(pattern, found => (found === ',' ? spacedComma : found))
  return isLast && text.endsWith(',') ? `${text} ` : text
}

/** Where `spacedComma` is the delimiter, such a comma could either separate two cells or belong to one. */
export function hasUnquotedComma({ cells, isQuoted }: CsvRecord): boolean {
  return cells.some((cell, at) => !isQuoted[at] && cell.includes(','))
}

function quotesIn(cell: string): number {
  return cell.includes('"') ? cell.split('"').length - 1 : 0
}
