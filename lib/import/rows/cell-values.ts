// Converts a cell to the value that its type names. A cell with two possible meanings is refused.
import { parse as parsePostgresArray } from 'postgres-array'
import { quoteEscaped, type TypeName } from '../../export/columns.ts'
import { exactJsonText, parseWithWrittenNumbers, WrittenNumber } from '../../export/exact-json.ts'
import { instantFormsText, parseInstant } from '../../protocol/kv/indexes/instant.ts'

/** `unknown`: the file has semicolons, as those from countries with decimal commas do, so `1.234` may mean 1234. */
export type DecimalMark = '.' | ',' | 'unknown'

export interface Notation {
  /** The cells are text, and not the values of a JSON object. */
  readonly isCsv: boolean
  readonly decimalMark: DecimalMark
}

const numberPattern = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i
const postgresArrayPattern = /^\{[^]*\}$/
const booleans = new Map([
  ...['t', 'true', 'yes', '1'].map(text => [text, true] as const),
  ...['f', 'false', 'no', '0'].map(text => [text, false] as const)
])

/** Returns the cell itself if it has its type already. @throws SyntaxError that names the cell and the remedy */
export function valueOfCell(cell: unknown, type: TypeName, notation: Notation): unknown {
  if (cell === null || (type === 'json' && !notation.isCsv)) return cell
  if (typeof cell !== 'string') return valueOfJson(cell, type, notation)
  if (type === 'text') return cell
  const text = cell.trim()
  if (text === '' && notation.isCsv) return null
  switch (type) {
    case 'number':
      return numberOf(text, notation.decimalMark)
    case 'boolean':
      return booleans.get(text.toLowerCase()) ?? refuse(text, 'is not a boolean: write true or false')
    case 'date':
    case 'utc':
      return dateOf(text, type === 'utc')
    case 'json':
      return jsonOf(text)
    default:
      return arrayOf(text, type === 'number[]')
  }
}

function valueOfJson(value: unknown, type: TypeName, notation: Notation): unknown {
  const isNumber = typeof value === 'number' || value instanceof WrittenNumber
  if (isNumber ? type === 'number' : typeof value === 'boolean' && type === 'boolean') return value
  if (Array.isArray(value) && type.endsWith('[]'))
    return value.map(item => valueOfCell(item, Array.isArray(item) ? type : (type.slice(0, -2) as TypeName), notation))
  const text = exactJsonText(value)
  return type === 'text' || (type === 'boolean' && isNumber)
    ? valueOfCell(text, type, notation)
    : refuse(text, `does not have the type ${type}`)
}

function numberOf(text: string, mark: DecimalMark): number {
  // Most numbers are ids and counts, which need none of the checks.
  if (/^\d{1,15}$/.test(text)) return Number(text)
  if (mark === 'unknown' && /^[+-]?[1-9]\d{0,2}\.\d{3}$/.test(text))
    refuse(text, 'may have a thousands separator: remove it, or add --decimal-mark .')
  const decimal = mark === ',' && !text.includes('.') ? text.replace(',', '.') : text
  if (numberPattern.test(decimal) && (mark !== ',' || !text.includes('.'))) {
    const number = Number(decimal)
    return String(number) === decimal ? number : new WrittenNumber(decimal).toJSON()
  }
  if (mark !== ',' && /^[+-]?\d+,\d+$/.test(text))
    refuse(text, 'has a comma: for decimal commas add --decimal-mark , and remove thousands separators')
  refuse(text, /\d[.,'\s]\d{3}/.test(text) ? 'is not a number: remove thousands separators' : 'is not a number')
}

/** A client stores a `Date` as the text of `toISOString`, which has milliseconds. */
function dateOf(text: string, isUtc: boolean): string {
  const instant = parseInstant(text) ?? (isUtc ? parseInstant(`${text}Z`) : null)
  if (instant !== null) return new Date(instant).toISOString()
  if (parseInstant(`${text}Z`) !== null) refuse(text, 'has no time zone: if it is in UTC, give the column the type utc')
  refuse(text, `is not a date: write ${instantFormsText}`)
}

function jsonOf(text: string): unknown {
  try {
    return parseWithWrittenNumbers(text).value
  } catch (error) {
    const isArray = postgresArrayPattern.test(text) && !/^\{\s*["'][^"']*["']\s*:/.test(text)
    const cause = isArray ? 'for an array of PostgreSQL, use the type text[] or number[]' : (error as Error).message
    refuse(text, `is not JSON: ${cause}`)
  }
}

function arrayOf(text: string, hasNumbers: boolean): unknown {
  // The parser ignores what stands outside of the braces, and would read a JSON object as a list of its words.
  // PostgreSQL quotes an item with white space of ASCII, but not one with other spaces.
  const shape = text.replaceAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|[^{}," \t-\r]+/g, 'x')
  if (!postgresArrayPattern.test(shape) || /[^{},x]|[x}][x{]|[{,],|,\}/.test(shape) || !isOneGroup(shape))
    refuse(text, 'is not an array as PostgreSQL writes it, such as {a,b}: for JSON, use the type json')
  return parsePostgresArray(text, item => (hasNumbers ? numberOf(item, '.') : item))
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

function refuse(text: string, fault: string): never {
  throw new SyntaxError(`${quoteEscaped(text)} ${fault}`)
}
