// The texts that stand for null in a table. Only the user can declare them, because `NA` is also Namibia.
import { type ColumnTypes, isPlainName, parseColumns } from '../../export/columns.ts'
import type { SuggestedOption } from './cell-error.ts'
import type { ChangeCounts } from './change-counts.ts'

export interface NullMarker {
  readonly text: string
  /** Null for all columns. */
  readonly columns: readonly string[] | null
}

/** Reads `NULL`, `price,cost:NA`, or `:00:00` for a text with a colon in all columns. @throws UsageError */
export function parseNullMarker(argument: string): NullMarker {
  const [, columns = '', text = argument] = /^((?:"(?:[^"\\]|\\.)*"|[^":])*):(.*)$/s.exec(argument) ?? []
  return { text: text.trim(), columns: columns === '' ? null : parseColumns('--null', columns) }
}

export function nullOptionFor(column: string, text: string): SuggestedOption {
  return ['--null', `${isPlainName(column) && !column.includes(':') ? column : JSON.stringify(column)}:${text}`]
}

/** Whether common programs write the text for a missing value or a failed formula. This decides only suggestions. */
export function looksLikeNull(text: string): boolean {
  return /^(?:null|\(null\)|\\N|#?N\/A|NA|<NA>|NaT|#NV|#[A-Z/0]+[!?]|none|nil|[-.?]|0000-00-00(?: 00:00:00)?)$/i.test(
    text
  )
}

/**
 * PostgreSQL and R quote a string that equals their marker. So a quoted cell is null only if the marker names its
 * column, or if the type of the column has no strings.
 */
export class NullMarkers {
  readonly #markers: readonly NullMarker[]
  readonly #types: ColumnTypes
  readonly #changes: ChangeCounts

  constructor(markers: readonly NullMarker[], types: ColumnTypes, changes: ChangeCounts) {
    this.#markers = markers
    this.#types = types
    this.#changes = changes
  }

  get isEmpty(): boolean {
    return this.#markers.length === 0
  }

  /** Also counts the cell if it has a marker. */
  readsAsNull(cell: string, isQuoted: boolean, column: string, line: number): boolean {
    if (this.isEmpty) return false
    const found = this.#markers.filter(
      ({ text, columns }) => text === cell.trim() && (columns?.includes(column) ?? true)
    )
    if (found.length === 0) return false
    const isString = isQuoted && ['text', 'json'].includes(this.#types.get(column)?.name ?? 'text')
    const isNull = !isString || found.some(({ columns }) => columns !== null)
    this.#changes.add(isNull ? 'nullMarker' : 'quotedMarker', column, line)
    return isNull
  }
}
