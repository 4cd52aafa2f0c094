// What the import and the export of a table agree on: the types of columns, and how columns form a key.
import { quote } from '../base/errors/message-text.ts'
import { UsageError } from '../base/errors/usage-error.ts'
import { formatText } from '../base/text/pasted-value.ts'
import { WrittenNumber } from './exact-json.ts'

/** `utc` is a date whose times are in UTC unless they name a zone. `[]` marks an array as PostgreSQL writes it. */
const typeNames = ['text', 'number', 'boolean', 'date', 'utc', 'json', 'text[]', 'number[]'] as const
export type TypeName = (typeof typeNames)[number]

export interface ColumnType {
  readonly name: TypeName
  /** An empty cell leaves the field out of its record. Otherwise the field is null. */
  readonly isOptional: boolean
}

export type ColumnTypes = ReadonlyMap<string, ColumnType>

/** The column for keys that no fields of the records form. It is not a field itself. */
export const keyColumn = '(key)'

/** The column for the remaining time of the records that expire. It is not a field either. */
export const ttlColumn = '(ttl)'

/** Joins the columns of a key. */
export const keySeparator = '/'

const jsonString = String.raw`"(?:[ !#-[\]-\uffff]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*"`

/** Reads a list such as `id,name`. Any name can be written as a JSON string. @throws UsageError */
export function parseColumns(option: string, text: string): readonly string[] {
  const items = `${text},`.matchAll(new RegExp(String.raw`\s*(${jsonString})\s*,|([^,]*),`, 'g'))
  const columns = new Set<string>()
  for (const [, quoted, plain] of items) {
    if (plain?.trim() === '') throw new UsageError(`${option} has an empty name: write a list such as id,name`)
    const column = plain?.trim() ?? (JSON.parse(quoted!) as string)
    if (columns.has(column)) throw new UsageError(`${option} names ${quoteEscaped(column)} twice`)
    columns.add(column)
  }
  return [...columns]
}

/** Reads a list such as `id:number,bio:text?`. Any name can be written as a JSON string. @throws UsageError */
export function parseTypes(text: string): ColumnTypes {
  const item = new RegExp(String.raw`\s*(?:(${jsonString})|([^,]+)):\s*([\w[\]]+)(\??)\s*(?:,|$)`, 'y')
  const types = new Map<string, ColumnType>()
  do {
    const rest = text.slice(item.lastIndex)
    const [, quoted, plain = '', type, mark] = item.exec(text) ?? []
    const name = typeNames.find(each => each === type)
    if (name === undefined) {
      const wrong = quoteEscaped(rest.split(',', 1)[0]!)
      throw new UsageError(`${wrong} in --types is not COLUMN:TYPE with one of ${typeNames.join(', ')}`)
    }
    const column = quoted === undefined ? plain.trim() : (JSON.parse(quoted) as string)
    if (types.has(column)) throw new UsageError(`--types names ${quoteEscaped(column)} twice`)
    types.set(column, { name, isOptional: mark === '?' })
  } while (item.lastIndex < text.length)
  return types
}

/** The list that `parseTypes` reads. */
export function typesText(types: ColumnTypes): string {
  const items = Array.from(types, ([column, { name, isOptional }]) => {
    return `${isPlainName(column) ? column : JSON.stringify(column)}:${name}${isOptional ? '?' : ''}`
  })
  return items.join(',')
}

/** Whether the lists of `--key` and `--types` can have the name as it is. */
export function isPlainName(column: string): boolean {
  return /^[^,"]+$/.test(column) && column === formatText(column).trim()
}

/** The text of a value in a key; null if it cannot be a part of one. */
export function keyPartOf(value: unknown): string | null {
  if (typeof value === 'string') return value === '' ? null : value
  if (value instanceof WrittenNumber) return value.exact === null ? null : String(value.exact)
  return typeof value === 'number' || typeof value === 'boolean' ? String(value) : null
}

/** The prefix up to its last separator: `users/` for `users/1`. What follows belongs to the key of a row. */
export function namespaceOfPrefix(prefix: string): string {
  return prefix.replace(/[\p{L}\p{N}]+$/u, '')
}

/** Quotes a key, a name or a cell for a message, with its control characters escaped. */
export function quoteEscaped(text: string): string {
  return quote(formatText(text.slice(0, 1_000)))
}
