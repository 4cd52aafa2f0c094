// A row of a table as its parser returns it, before the types of its columns are applied.
import { errorText } from '../../base/errors/usage-error.ts'
import { CellError, type SuggestedOption } from '../cells/cell-error.ts'
import type { ChangeCounts } from '../cells/change-counts.ts'
import type { NullMarkers } from '../cells/null-markers.ts'

/** What a parser shares with the later steps of the import. */
export interface ParserContext {
  readonly changes: ChangeCounts
  readonly nulls: NullMarkers
  readonly suggest: (option: SuggestedOption) => void
}

export interface ParsedRow {
  /** The line in which the row begins. In a JSON array, each element counts as a line. */
  readonly line: number
  readonly columns: readonly string[]
  /** A cell of CSV is a string or null. A row of JSON has the values of `parseWithWrittenNumbers`. */
  readonly cells: readonly unknown[]
  /** The text of the row, if it is already what a client would store for these cells. */
  readonly json: string | null
}

/** A row that cannot be read. The rows after it can. */
export interface BadRow {
  readonly line: number
  readonly fault: string
  readonly option?: SuggestedOption | undefined
}

export function badRowOf(line: number, error: unknown): BadRow {
  return { line, fault: errorText(error), option: error instanceof CellError ? error.option : undefined }
}

/** What the beginning of a file says about all its rows. */
export type Dialect =
  | { readonly format: 'lines' | 'array' }
  | { readonly format: 'csv'; readonly delimiter: string; readonly columns: readonly string[] }
