// Lays out JSON records as a table, with their fields as columns.
import { shorten } from '../../base/errors/message-text.ts'
import { isValidJson } from '../../base/text/json.ts'
import { decodeText, shownKey } from '../../client/values/encoding.ts'
import type { IndexField } from '../../protocol/kv/indexes/definition.ts'

/** Records can be maps, in which every record has names of its own. */
const columnsMax = 30
const cellLengthMax = 60
/** The column for values that are not JSON objects. */
const wholeValue = '(value)'

export interface RecordTable {
  readonly columns: readonly string[]
  /** A cell is empty if its record lacks the field. */
  readonly rows: readonly (readonly string[])[]
  /** The number of fields that have no column. */
  readonly omitted: number
}

/** The fields of the index come first, and the others follow in the order in which the records have them. */
export function recordTable(values: readonly Uint8Array[], fields: readonly IndexField[]): RecordTable {
  const records = values.map(membersOf)
  const indexed = fields.map(({ path }) => decodeText(path[0]!))
  const names = [...new Set([...indexed, ...records.flatMap(record => [...record.keys()])])]
  const columns = names.slice(0, columnsMax)
  const rows = records.map(record => columns.map(name => record.get(name) ?? ''))
  return { columns, rows, omitted: names.length - columns.length }
}

function membersOf(value: Uint8Array): Map<string, string> {
  const text = shownKey(value)
  if (typeof text !== 'string') return new Map([[wholeValue, `(${value.length} bytes)`]])
  if (!/^\s*\{/.test(text) || !isValidJson(text)) return new Map([[wholeValue, shorten(text, cellLengthMax)]])
  return new Map(Array.from(memberTexts(text), ([name, json]) => [name, shorten(cellText(json), cellLengthMax)]))
}

/** Yields the members of a valid JSON object as they are written, because parsing would round a 64-bit id. */
function* memberTexts(text: string): Generator<readonly [name: string, json: string]> {
  let depth = 0
  let name: string | null = null
  let start = 0
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g)) {
    if (depth === 1) {
      if (token === ':') start = index + 1
      else if (token.startsWith('"')) name ??= JSON.parse(token) as string
      else if (name !== null && ',}'.includes(token)) {
        yield [name, text.slice(start, index).trim()]
        name = null
      }
    }
    if ('{['.includes(token)) depth++
    else if ('}]'.includes(token)) depth--
  }
}

/** A string keeps its quotation marks if it would look like another value, so a cell reads as a filter is typed. */
function cellText(json: string): string {
  if (!json.startsWith('"')) return json.replaceAll(/[\r\n]\s*/g, '')
  const text = JSON.parse(json) as string
  return /^["\s]|\s$|^$/.test(text) || isValidJson(text) ? json : text
}
