// Reads the rows of a table from JSON lines or from a JSON array.
import { errorText } from '../../base/errors/usage-error.ts'
import { isValidJson } from '../../base/text/json.ts'
import { isFieldMap, parseWithWrittenNumbers } from '../../export/exact-json.ts'
import { unwrapExtendedJson } from '../cells/extended-json.ts'
import { jsonSplitterFor } from '../json-lines.ts'
import type { TextParser } from '../text-input.ts'
import type { BadRow, Dialect, ParsedRow, ParserContext } from './row.ts'

/** Without the format `csv`, COPY doubles each backslash of the JSON. */
const copyAdvice = 'COPY has doubled its backslashes: use psql -At with a plain SELECT, or COPY with CSV HEADER'

/** Parses each line or element as one object. */
export class JsonRows implements TextParser<ParsedRow | BadRow> {
  readonly dialect: Dialect
  readonly #splitter: TextParser<string>
  readonly #unwraps: boolean
  readonly #context: ParserContext
  #line = 0
  #hasSingleBackslash = false
  /** The first line with what looks like a doubled escape, such as `\\n`. */
  #doubled: { readonly line: number; readonly escape: string } | null = null

  constructor(beginning: string, unwraps: boolean, context: ParserContext) {
    this.#unwraps = unwraps
    this.#context = context
    this.dialect = { format: beginning.trimStart().startsWith('[') ? 'array' : 'lines' }
    this.#splitter = jsonSplitterFor(beginning)
  }

  /** Doubled backslashes can be valid JSON, and then only the whole file gives a hint. */
  get warnings(): readonly string[] {
    if (this.#doubled === null || this.#hasSingleBackslash) return []
    const { line, escape } = this.#doubled
    return [`line ${line} has ${escape}, and no backslash of the file is single; perhaps ${copyAdvice}`]
  }

  parse(text: string, isLast: boolean): readonly (ParsedRow | BadRow)[] {
    const rows: (ParsedRow | BadRow)[] = []
    for (const part of this.#splitter.parse(text, isLast)) {
      this.#line++
      const json = part.trim()
      if (json !== '') rows.push(this.#rowOf(json, this.#line))
    }
    return rows
  }

  #rowOf(json: string, line: number): ParsedRow | BadRow {
    if (!this.#hasSingleBackslash && json.includes('\\')) {
      this.#hasSingleBackslash = json.replaceAll('\\\\', '').includes('\\')
      const [escape] = /\\\\(?:[nrt]|u00|\\\\)/.exec(json) ?? []
      if (escape !== undefined) this.#doubled ??= { line, escape }
    }
    try {
      const { value, isCanonical } = parseWithWrittenNumbers(json)
      if (!isFieldMap(value)) return { line, fault: 'it is not a JSON object' }
      const row = { line, columns: Object.keys(value), cells: Object.values(value), json: isCanonical ? json : null }
      return json.includes('$') || !this.#context.nulls.isEmpty ? this.#withPlainCells(row) : row
    } catch (error) {
      return { line, fault: causeOf(json) ?? errorText(error) }
    }
  }

  #withPlainCells(row: ParsedRow): ParsedRow {
    const cells = row.cells.map((cell, at) => this.#plainCellOf(cell, row.columns[at]!, row.line))
    return cells.every((cell, at) => cell === row.cells[at]) ? row : { ...row, cells, json: null }
  }

  #plainCellOf(cell: unknown, column: string, line: number): unknown {
    const { changes, nulls, suggest } = this.#context
    if (typeof cell === 'string') return nulls.readsAsNull(cell, true, column, line) ? null : cell
    const plain = unwrapExtendedJson(cell)
    if (plain === cell) return cell
    changes.add(this.#unwraps ? 'unwrapped' : 'wrapped', column, line)
    if (this.#unwraps) return plain
    suggest(['--unwrap'])
    return cell
  }
}

/** Returns the names of the fields in the complete rows of this text. @throws SyntaxError */
export function columnsOfJson(beginning: string, isWhole: boolean): string[] {
  const rows = jsonSplitterFor(beginning).parse(beginning, isWhole)
  const objects = rows.filter(json => /^\s*\{/.test(json) && isValidJson(json))
  return [...new Set(objects.flatMap(json => Object.keys(JSON.parse(json) as object)))]
}

function causeOf(json: string): string | null {
  if (json === '{') return 'it has only the start of an object: write each object in one line, as jq -c does'
  return !isValidJson(json) && isValidJson(json.replaceAll('\\\\', '\\'))
    ? `it is not JSON, because ${copyAdvice}`
    : null
}
