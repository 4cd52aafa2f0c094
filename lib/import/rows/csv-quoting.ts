// Decides what quotation marks and backslashes mean in a cell of CSV.
//
// Files with tabs often have no quoting, and nothing in a file says so. Unless the user states the quoting, it is that
// of RFC 4180, and each cell that suggests another one is reported or refused.

import { quoteEscaped } from '../../export/columns.ts'
import { CellError, refuseCell } from '../cells/cell-error.ts'
import type { CellChange, NoteChange } from '../cells/change-counts.ts'
import type { CsvRecord, Quoting } from './csv-cells.ts'
import type { CsvHeader } from './csv-header.ts'

/** The text formats of COPY and of MySQL separate cells with tabs, and write these for null and special characters. */
const escapePattern = /^\\N$|\\[nrt\\]/
const escaped: Readonly<Record<string, string>> = {
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  0: '\0',
  '\\': '\\'
}

/** Returns the value of an unquoted cell that has a backslash. @throws CellError */
export function readBackslashes(
  cell: string,
  column: string,
  quoting: Quoting | undefined,
  note: NoteChange
): string | null {
  if (quoting === 'backslash') {
    note('unescaped')
    return cell === '\\N'
      ? null
      : cell.replaceAll(
          /\\(\d{2,3}|.?)/gs,
          (_, code: string) =>
            escaped[code] ?? refuseCell(cell, 'has a backslash that begins no known escape: export the table as CSV')
        )
  }
  const [escape] = escapePattern.exec(cell) ?? []
  if (escape === undefined || quoting === 'double') return cell
  if (quoting === 'none') {
    note('escaped')
    return cell
  }
  const fault = `column ${quoteEscaped(column)}: ${escape} is an escape in the text formats of COPY and MySQL`
  const advice = 'add --quoting backslash, or --quoting none or double to keep it as text'
  throw new CellError(`${fault}: ${advice}`, escape === '\\N' ? ['--quoting', 'backslash'] : undefined)
}

/** Says how a quoted cell has changed if the file has no quoting after all; null if nothing suggests that. */
export function doubtAboutQuotes(cell: string, { text, cells }: CsvRecord, header: CsvHeader): CellChange | null {
  const { delimiter, newline } = header.syntax
  if (header.record.isQuoted.includes(true)) return null
  if (!cell.includes(newline)) return isOftenUnquoted(delimiter) && /^[^\t|,;"\r\n]+$/.test(cell) ? 'unquoted' : null
  if (!cell.includes(delimiter)) return null
  const lines = text.split(newline).filter(line => line !== '')
  return [lines[0]!, lines.at(-1)!].every(line => line.split(delimiter).length === cells.length) ? 'joinedLines' : null
}

export function isOftenUnquoted(delimiter: string): boolean {
  return delimiter === '\t' || delimiter === '|'
}
