// Finds the columns without a type whose cells all look like something other than text. It only suggests types.

import { type ColumnType, type ColumnTypes, keyColumn, type TypeName } from '../../export/columns.ts'
import { isUnsortableTime, parseInstant } from '../../protocol/kv/indexes/instant.ts'
import { type Notation, valueOfCell } from './cell-values.ts'
import type { ParsedRow } from './row.ts'

export interface Suggestion {
  readonly types: ColumnTypes
  readonly hasDecimalCommas: boolean
}

interface Reading {
  /** Null if the cells are right as they are. */
  readonly type: TypeName | null
  readonly fits: (cell: string, notation: Notation) => boolean
}

/** Leading zeros and a plus sign belong to codes and phone numbers, which must keep them. */
const plainNumber = /^-?(?!0\d)[\d.]/
const decimalComma: Reading = {
  type: 'number',
  fits: (cell, notation) =>
    !/^-?[1-9]\d{0,2},\d{3}$/.test(cell) && reading('number', plainNumber).fits(cell, { ...notation, decimalMark: ',' })
}
const dateReadings = [reading('date', /^[\d+-]/), reading('utc', /^[\d+-]/)]

/** The first reading that fits all cells of a column is suggested. */
const csvReadings: readonly Reading[] = [
  reading('number', plainNumber),
  decimalComma,
  reading('boolean', /^(?:t|f|true|false)$/i),
  ...dateReadings,
  reading('json', /^(?:[[{]|null$)/),
  reading('number[]', /^\{/),
  reading('text[]', /^\{/),
  // These numbers and dates cannot be converted without a loss or a guess.
  { type: 'text', fits: cell => /^[+-]?(?:\d+(?:[.,'\s]\d{3})*(?:[.,]\d+)?(?:e[+-]\d+)?|NaN|Infinity)$/.test(cell) },
  { type: 'text', fits: cell => /^(?:\d{1,4}([./-])\d\d?\1\d{2,4}(?:,? \d\d?:\d\d.*)?|-?infinity)$/.test(cell) }
]

/** JSON has types of its own, except for dates. */
const jsonReadings: readonly Reading[] = [
  { type: null, fits: cell => parseInstant(cell) !== null && !isUnsortableTime(cell) },
  ...dateReadings
]

/** Rows of JSON can be maps, in which every row has names of its own. */
const columnsMax = 10_000

function reading(type: TypeName, beginning: RegExp): Reading {
  const fits = (cell: string, notation: Notation): boolean => {
    if (!beginning.test(cell)) return false
    try {
      valueOfCell(cell, type, notation)
      return true
    } catch {
      return false
    }
  }
  return { type, fits }
}

/** Sees each row of a table once. */
export class TypeSurvey {
  readonly #types: ColumnTypes
  readonly #notation: Notation
  /** The readings that fit all cells so far; null while the column has only empty cells. */
  readonly #readings = new Map<string, readonly Reading[] | null>()
  readonly #unseen: Set<string>

  constructor(types: ColumnTypes, notation: Notation) {
    this.#types = types
    this.#notation = notation
    this.#unseen = new Set(types.keys())
  }

  /** The columns that have a type, but that no row has. */
  get unseen(): readonly string[] {
    return [...this.#unseen]
  }

  /** The columns without a type that have only empty cells. */
  get empty(): readonly string[] {
    return [...this.#readings.keys()].filter(column => this.#readings.get(column) === null)
  }

  add({ columns, cells }: ParsedRow): void {
    for (let at = 0; at < columns.length; at++) {
      const column = columns[at]!
      if (this.#types.has(column) || column === keyColumn) this.#unseen.delete(column)
      else if (this.#readings.size < columnsMax) this.#addCell(column, cells[at])
    }
  }

  /** @param included - These columns get the type `text` if they look like nothing else. */
  suggest(included: readonly string[] = []): Suggestion {
    const types = new Map<string, ColumnType>()
    for (const [column, readings] of this.#readings) {
      const name = readings?.[0]?.type ?? (included.includes(column) ? 'text' : null)
      if (name !== null) types.set(column, { name, isOptional: false })
    }
    return { types, hasDecimalCommas: [...this.#readings.values()].some(readings => readings?.[0] === decimalComma) }
  }

  #addCell(column: string, cell: unknown): void {
    const readings = this.#readings.get(column) ?? null
    if (readings?.length === 0) return
    const text = typeof cell === 'string' ? cell.trim() : null
    if (cell === null || (text === '' && this.#notation.isCsv)) this.#readings.set(column, readings)
    else {
      const before = readings ?? (this.#notation.isCsv ? csvReadings : jsonReadings)
      this.#readings.set(column, text === null ? [] : before.filter(({ fits }) => fits(text, this.#notation)))
    }
  }
}
