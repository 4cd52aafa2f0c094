// Converts a cell to the value that its type names. A cell with two possible meanings is refused.
import { parse as parsePostgresArray } from 'postgres-array'
import type { TypeName } from '../../export/columns.ts'
import { exactJsonText, parseWithWrittenNumbers, WrittenNumber } from '../../export/exact-json.ts'
import { refuseCell } from './cell-error.ts'
import type { NoteChange } from './change-counts.ts'
import { dateOfCell } from './dates.ts'
import type { Notation } from './notation.ts'
import { numberOfCell } from './numbers.ts'

const postgresArrayPattern = /^\{[^]*\}$/
const booleans = new Map([
  ...['t', 'true', 'yes', '1'].map(text => [text, true] as const),
  ...['f', 'false', 'no', '0'].map(text => [text, false] as const)
])

/** Returns the cell itself if it has its type already. @throws CellError that names the cell and the remedy */
export function valueOfCell(cell: unknown, type: TypeName, notation: Notation, note: NoteChange): unknown {
  if (cell === null || (type === 'json' && !notation.isCsv)) return cell
  if (typeof cell !== 'string') return valueOfJson(cell, type, notation, note)
  if (type === 'text') return cell
  const text = cell.trim()
  switch (type) {
    case 'number':
      return numberOfCell(text, notation, note)
    case 'boolean':
      return booleans.get(text.toLowerCase()) ?? refuseCell(text, 'is not a boolean: write true or false')
    case 'date':
    case 'utc':
      return dateOfCell(text, type === 'utc', notation, note)
    case 'json':
      return jsonOf(text)
    default:
      return arrayOf(text, item =>
        type === 'text[]' ? item : numberOfCell(item, { ...notation, decimalMark: '.' }, note)
      )
  }
}

function valueOfJson(value: unknown, type: TypeName, notation: Notation, note: NoteChange): unknown {
  const isNumber = typeof value === 'number' || value instanceof WrittenNumber
  if (isNumber ? type === 'number' : typeof value === 'boolean' && type === 'boolean') return value
  if (Array.isArray(value) && type.endsWith('[]'))
    return value.map(item =>
      valueOfCell(item, Array.isArray(item) ? type : (type.slice(0, -2) as TypeName), notation, note)
    )
  const text = exactJsonText(value)
  return type === 'text' || (type === 'boolean' && isNumber)
    ? valueOfCell(text, type, notation, note)
    : refuseCell(text, `does not have the type ${type}`)
}

function jsonOf(text: string): unknown {
  try {
    return parseWithWrittenNumbers(text).value
  } catch (error) {
    const isArray = postgresArrayPattern.test(text) && !/^\{\s*["'][^"']*["']\s*:/.test(text)
    const cause = isArray ? 'for an array of PostgreSQL, use the type text[] or number[]' : (error as Error).message
    refuseCell(text, `is not JSON: ${cause}`)
  }
}

function arrayOf(text: string, valueOfItem: (item: string) => unknown): unknown {
  // The parser ignores what stands outside of the braces, and would read a JSON object as a list of its words.
  // PostgreSQL quotes an item with white space of ASCII, but not one with other spaces.
  const shape = text.replaceAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|[^{}," \t-\r]+/g, 'x')
  if (!postgresArrayPattern.test(shape) || /[^{},x]|[x}][x{]|[{,],|,\}/.test(shape) || !isOneGroup(shape))
    refuseCell(text, 'is not an array as PostgreSQL writes it, such as {a,b}: for JSON, use the type json')
  return parsePostgresArray(text, valueOfItem)
}

/** Whether the first brace is closed by the last one, with no more than the six dimensions of PostgreSQL. */
function isOneGroup(shape: string): boolean {
  let depth = 0
  for (let at = 0; at < shape.length; at++) {
    if (shape[at] === '{' && ++depth > 6) return false
    if (shape[at] === '}' && --depth === 0) return at === shape.length - 1
  }
  return false
}
