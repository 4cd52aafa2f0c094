// Finds the columns without a type whose cells look like something other than text. It only suggests options.
import { type ColumnType, type ColumnTypes, keyColumn, quoteEscaped } from '../../export/columns.ts'
import type { SuggestedOption } from '../cells/cell-error.ts'
import type { Notation } from '../cells/notation.ts'
import { ColumnSurvey } from './column-survey.ts'
import { type ColumnReading, readingsFor } from './readings.ts'
import type { ParsedRow } from './row.ts'

export interface Suggestion {
  readonly types: ColumnTypes
  /** The options that these types need. */
  readonly options: readonly SuggestedOption[]
  readonly remarks: readonly string[]
}

/** Rows of JSON can be maps, in which every row has names of its own. */
const columnsMax = 10_000

/** Sees each row of a table once. */
export class TypeSurvey {
  readonly #types: ColumnTypes
  readonly #notation: Notation
  readonly #readings: readonly ColumnReading[]
  /** Null for a column that needs no survey. */
  readonly #columns = new Map<string, ColumnSurvey | null>()

  constructor(types: ColumnTypes, notation: Notation) {
    this.#types = types
    this.#notation = notation
    this.#readings = readingsFor(notation)
  }

  add({ line, columns, cells }: ParsedRow): void {
    for (let at = 0; at < columns.length; at++) this.#surveyOf(columns[at]!)?.add(cells[at], line)
  }

  hasSeen(column: string): boolean {
    return this.#columns.has(column)
  }

  /** The columns that stop an import without types. */
  doubtfulColumns(includesEmpty: boolean): readonly string[] {
    return this.#surveys().flatMap(([name, survey]) =>
      survey.demandsType || (includesEmpty && survey.isEmpty) ? name : []
    )
  }

  /** @param included - These columns get the type `text` if they look like nothing else. */
  suggest(included: readonly string[], placeOf: (line: number) => string): Suggestion {
    const settled = this.#settledOptions()
    const types = new Map<string, ColumnType>()
    const options: SuggestedOption[] = []
    const remarks: string[] = []
    for (const [column, survey] of this.#surveys()) {
      const advice = survey.advise(settled)
      const name = advice.type ?? (included.includes(column) ? 'text' : null)
      if (name !== null) types.set(column, { name, isOptional: false })
      options.push(...advice.options)
      for (const { line, text } of advice.remarks)
        remarks.push(`column ${quoteEscaped(column)}, ${placeOf(line)}: ${text}`)
    }
    if ([...types.values()].some(({ name }) => name === 'utc'))
      remarks.push('the type utc takes times without a zone for UTC')
    return { types, options, remarks }
  }

  #surveyOf(column: string): ColumnSurvey | null {
    const known = this.#columns.get(column)
    if (known !== undefined) return known
    const hasType = this.#types.has(column) || column === keyColumn
    if (!hasType && this.#columns.size >= columnsMax) return null
    const survey = hasType ? null : new ColumnSurvey(column, this.#readings, this.#notation)
    this.#columns.set(column, survey)
    return survey
  }

  #surveys(): readonly (readonly [string, ColumnSurvey])[] {
    return [...this.#columns].flatMap(([name, survey]) => (survey === null ? [] : [[name, survey] as const]))
  }

  /** A file has one notation, so `19,90` in one column decides what `1.250` means in another. */
  #settledOptions(): ReadonlyMap<string, string | undefined> {
    const settled = new Map<string, string | undefined>()
    for (const [, { provenOption }] of this.#surveys()) {
      if (provenOption === undefined) continue
      const [flag, value] = provenOption
      settled.set(flag, settled.has(flag) && settled.get(flag) !== value ? undefined : value)
    }
    return settled
  }
}
