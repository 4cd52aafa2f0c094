// Splits CSV into rows and cells with Papa Parse, and adds what that does not report: which cells were quoted.
import Papa from 'papaparse'

export interface CsvSyntax {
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
    ...syntax,
    // The fast mode splits the whole text, even if only its first row is wanted.
    fastMode: false,
    step: ({ data, errors, meta: { cursor } }, parser) => {
      records.push(recordOf(text.slice(start, cursor), data, errors.length > 0, syntax.delimiter))
      start = cursor
      if (records.length === rowsMax) parser.abort()
    }
  })
  return records
}

function recordOf(text: string, cells: string[], hasBadQuotes: boolean, delimiter: string): CsvRecord {
  let at = 0
  const isQuoted = cells.map(cell => {
    const hasQuotes = text[at] === '"'
    at = hasQuotes ? text.indexOf(delimiter, at + cell.length + quotesIn(cell) + 2) + 1 : at + cell.length + 1
    return hasQuotes
  })
  const last = cells.length - 1
  while (!isQuoted[last] && cells[last]!.endsWith('\r')) cells[last] = cells[last]!.slice(0, -1)
  return { text, cells, isQuoted, hasBadQuotes }
}

function quotesIn(cell: string): number {
  return cell.includes('"') ? cell.split('"').length - 1 : 0
}
