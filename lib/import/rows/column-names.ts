// Finds the columns that the options name. A name means the column with exactly that spelling. If there is none, it
// means the only column that differs in case alone. The records always keep the spelling of the file.
import { type ColumnTypes, quoteEscaped } from '../../export/columns.ts'
import type { NullMarker } from '../cells/null-markers.ts'

interface ColumnOptions {
  readonly keyColumns: readonly string[]
  readonly types: ColumnTypes
  readonly nullMarkers?: readonly NullMarker[] | undefined
}

export function findColumn(name: string, columns: readonly (string | null)[]): string | null {
  if (columns.includes(name)) return name
  const similar = columns.filter(column => column?.toLowerCase() === name.toLowerCase())
  return similar.length === 1 ? similar[0]! : null
}

/** Returns the options with the spelling of the file. An unknown name stays as it is. @throws SyntaxError */
export function resolveColumns(
  options: ColumnOptions,
  columns: readonly string[],
  warn: (text: string) => void
): ColumnOptions {
  const remarks = new Set<string>()
  const resolve = (name: string): string => {
    const column = findColumn(name, columns) ?? name
    if (column !== name)
      remarks.add(`took the column ${quoteEscaped(column)} for ${quoteEscaped(name)}; the records keep its spelling`)
    return column
  }
  const keyColumns = options.keyColumns.map(resolve)
  const types = new Map(Array.from(options.types, ([name, type]) => [resolve(name), type]))
  if (types.size < options.types.size) throw new SyntaxError('--types names one column in two spellings: remove one')
  const nullMarkers = options.nullMarkers?.map(marker => ({ ...marker, columns: marker.columns?.map(resolve) ?? null }))
  for (const remark of remarks) warn(remark)
  return { keyColumns, types, nullMarkers }
}
