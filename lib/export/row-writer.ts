// Writes records as a table: as CSV, or as one JSON object for each row.
//
// A writer sees the records twice, because the last one can still add a column or show that the keys need one. So a
// record that fits no table is refused before anything is written. An import with the `importTerms` of a writer returns
// the same keys and records, except where `warnings` says otherwise.
import { UsageError } from '../base/errors/usage-error.ts'
import { isUnsortableTime } from '../protocol/kv/indexes/instant.ts'
import { ColumnChoice } from './column-choice.ts'
import { type ColumnType, type ColumnTypes, keyColumn, quoteEscaped, type TypeName } from './columns.ts'
import { exactJsonText, WrittenNumber } from './exact-json.ts'
import { type ApostropheChoice, guardFormulas, withoutGuards } from './formula-guard.ts'
import type { TableRecord } from './table-record.ts'

export interface RowWriter {
  /** Call it for each record before anything else. @throws UsageError */
  survey(record: TableRecord): void
  header(): string
  row(record: TableRecord): string
  /** Call it after the last row. Null if the chosen columns do not form the keys. */
  importTerms(): {
    readonly key: readonly string[]
    readonly types: ColumnTypes
    readonly apostrophes?: ApostropheChoice | undefined
  } | null
  /** Says how the written table differs from the records. */
  warnings(): readonly string[]
}

/** This is the limit of PostgreSQL. Records with more names are maps, whose table would be almost empty. */
const columnsMax = 1_600

/** Writes each record in one line: as it is stored, or with the chosen columns. */
export class JsonRowWriter implements RowWriter {
  readonly #choice: ColumnChoice
  /** An import asks for the type of a time that a client would write differently. `json` leaves it as it is. */
  readonly #types = new Map<string, ColumnType>()

  constructor(columns: readonly string[] | null = null) {
    this.#choice = new ColumnChoice(columns)
  }

  survey(record: TableRecord): void {
    for (const [name, value] of Object.entries(this.#choice.survey(record))) {
      const text = typeof value === 'string' && this.#types.size < columnsMax ? value.trim() : ''
      if (isUnsortableTime(text) || isUnsortableTime(`${text}Z`))
        this.#types.set(name, { name: 'json', isOptional: false })
    }
  }

  header(): string {
    return ''
  }

  row({ key, json, fields }: TableRecord): string {
    const chosen = this.#choice.names
      ?.filter(name => name === keyColumn || Object.hasOwn(fields, name))
      .map(name => `${JSON.stringify(name)}:${exactJsonText(name === keyColumn ? key : fields[name])}`)
    if (chosen !== undefined) return `{${chosen.join(',')}}\n`
    // Valid JSON has line breaks only between its tokens.
    const line = json.trim().replaceAll(/[\r\n]/g, '')
    if (!this.#choice.addsKeyColumn) return `${line}\n`
    const members = line.slice(1).trimStart()
    return `{"${keyColumn}":${JSON.stringify(key)}${members === '}' ? '' : ','}${members}\n`
  }

  importTerms(): ReturnType<RowWriter['importTerms']> {
    const { key } = this.#choice
    return key && { key, types: this.#types }
  }

  warnings(): readonly string[] {
    return this.#choice.warnings()
  }
}

/**
 * Spreadsheets of some countries split at semicolons, `\.` ends the data for PostgreSQL, and an import takes
 * `(2 rows)` for the footer of psql.
 */
const needsQuotes = /[",;\t\r\n]|^\s|\s$|^$|^\\\.$|^\(\d+ rows?\)$/

interface Column {
  /** Null while all values are null. */
  type: TypeName | null
  records: number
  hasNull: boolean
}

/** Writes CSV as PostgreSQL does: an empty cell is null, and `""` is the empty string. */
export class CsvWriter implements RowWriter {
  readonly #isExact: boolean
  readonly #choice: ColumnChoice
  readonly #keys: Column = { type: null, records: 0, hasNull: false }
  readonly #fields = new Map<string, Column>()
  /** The columns in their order, once the survey has ended. */
  #layout: readonly (readonly [string, Column])[] | null = null
  #formulas = 0
  /** Undefined while no cell has an apostrophe that may be a guard. */
  #apostrophes: ApostropheChoice | undefined

  /** @param isExact - Leaves out the apostrophe that keeps a spreadsheet from taking a text for a formula. */
  constructor(isExact: boolean, columns: readonly string[] | null = null) {
    this.#isExact = isExact
    this.#choice = new ColumnChoice(columns)
    for (const name of columns ?? []) this.#addColumn(name)
  }

  survey(record: TableRecord): void {
    addValue(this.#keys, record.key)
    for (const [name, value] of Object.entries(this.#choice.survey(record))) {
      if (!this.#fields.has(name)) this.#addColumn(name)
      addValue(this.#fields.get(name)!, value)
    }
  }

  header(): string {
    if (this.#keys.records === 0 && this.#choice.names === null) return ''
    // A file that begins with a bracket would be taken for JSON.
    return `${Array.from(this.#columns(), ([name]) => this.#textCell(name, /^[[{]/.test(name))).join(',')}\n`
  }

  row({ key, fields }: TableRecord): string {
    const cells = this.#columns().map(([name, { type }]) => {
      const value = name === keyColumn ? key : Object.hasOwn(fields, name) ? fields[name] : null
      if (value === null) return ''
      if (typeof value === 'number' || value instanceof WrittenNumber) return exactJsonText(value)
      if (typeof value !== 'string' || type === 'json') return this.#textCell(exactJsonText(value), false)
      // Without quotation marks, a row could equal the header, which an import refuses.
      return this.#textCell(value, value === name)
    })
    return `${cells.join(',')}\n`
  }

  importTerms(): ReturnType<RowWriter['importTerms']> {
    const typeOf = (column: Column): ColumnType => ({
      name: column.type ?? 'text',
      isOptional: this.#isSparse(column)
    })
    const types = new Map(this.#columns().map(([name, column]) => [name, typeOf(column)]))
    const { key } = this.#choice
    return key && { key, types, apostrophes: this.#apostrophes }
  }

  warnings(): readonly string[] {
    const warnings = this.#columns()
      .filter(([, column]) => column.hasNull && this.#isSparse(column))
      .map(
        ([name]) => `${quoteEscaped(name)} is null in some records and absent in others: only --format rows keeps that`
      )
      .concat(this.#choice.warnings())
    if (this.#formulas === 0) return warnings
    const cells = this.#formulas === 1 ? '1 cell has' : `${this.#formulas} cells have`
    const fact = `${cells} an added apostrophe, so that spreadsheets see no formula`
    return [
      ...warnings,
      `${fact}: import it with --apostrophes remove, and for other programs use stretto export with --exact`
    ]
  }

  #addColumn(name: string): void {
    if (this.#fields.size === columnsMax)
      throw new UsageError(`the records have more than ${columnsMax} different fields, which is too many for CSV`)
    if (!isWritable(name)) throw new UsageError(`CSV cannot represent the name of the field ${quoteEscaped(name)}`)
    this.#fields.set(name, name === keyColumn ? this.#keys : { type: null, records: 0, hasNull: false })
  }

  #columns(): readonly (readonly [string, Column])[] {
    this.#layout ??= this.#choice.addsKeyColumn ? [[keyColumn, this.#keys], ...this.#fields] : [...this.#fields]
    return this.#layout
  }

  #isSparse({ records }: Column): boolean {
    return records < this.#keys.records
  }

  #textCell(text: string, isQuoted: boolean): string {
    const guarded = this.#isExact ? text : guardFormulas(text)
    if (guarded !== text) this.#formulas++
    if (withoutGuards(guarded) !== guarded) this.#apostrophes = this.#isExact ? 'keep' : 'remove'
    return cellOf(guarded, isQuoted)
  }
}

function cellOf(text: string, isQuoted = false): string {
  return isQuoted || needsQuotes.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}

/** A column with values of several types has JSON in each cell, so that `5` differs from `"5"`. */
function addValue(column: Column, value: unknown): void {
  column.records++
  if (value === null) column.hasNull = true
  else {
    const type = typeOfValue(value)
    column.type = column.type === null || column.type === type ? type : 'json'
  }
}

function typeOfValue(value: unknown): TypeName {
  if (typeof value === 'string') return isWritable(value) ? 'text' : 'json'
  if (typeof value === 'number' || value instanceof WrittenNumber) return 'number'
  return typeof value === 'boolean' ? 'boolean' : 'json'
}

/** A text file has neither zero bytes nor unpaired surrogates, so these need the escapes of JSON. */
function isWritable(text: string): boolean {
  return !text.includes('\0') && !/\p{Surrogate}/u.test(text)
}
