// The ways in which the cells of a column without a type could be meant, from the most likely one to the least.
import type { TypeName } from '../../export/columns.ts'
import { isUnsortableTime, parseInstant } from '../../protocol/kv/indexes/instant.ts'
import type { SuggestedOption } from '../cells/cell-error.ts'
import { valueOfCell } from '../cells/cell-values.ts'
import type { CellChange } from '../cells/change-counts.ts'
import { type DecimalMark, dateOrders, decimalMarks, type Notation } from '../cells/notation.ts'
import { isPrintedDouble } from '../cells/numbers.ts'

export interface ColumnReading {
  /** Null if the cells are right as they are. */
  readonly type: TypeName | null
  readonly fits: (cell: string) => boolean
  /** The option that the reading needs. */
  readonly option?: SuggestedOption
  /** Some cells are doubles with surplus digits, so `--round` restores them and loses nothing. */
  readonly needsRounding?: boolean
  /** The cells stay text, because this type would lose something or need a guess. */
  readonly resembles?: TypeName
  /** Such a column stops an import without types. All other readings only warn, and their columns stay text. */
  readonly demandsType?: boolean
}

/** An IPv4 address and a phone number in groups can look like numbers with thousands separators. */
const numberBeginning = /^(?!\d+(?:\.\d+){3}$|\d+(?: \d+){2,}$)-?[\d.]/
const dateBeginning = /^[\d+-]/
/** Such as `-$1,234.50`, `($5)`, `R$ 5` or `19 %`. A column of them may also have plain numbers. */
const amountPattern =
  /^(?=.*[\p{Sc}%]|-?[\d.,]+$)\(?[+-]?(?:[A-Z]{0,2}\p{Sc}\s*[(-]?)?(?:\d+(?:[.,'\s]\d{3})*(?:[.,]\d+)?|\.\d+)(?:\s?[\p{Sc}%])?\)?$/u

export function readingsFor(notation: Notation): readonly ColumnReading[] {
  // JSON has types of its own, except for dates.
  if (!notation.isCsv)
    return [
      { type: null, fits: cell => parseInstant(cell) !== null && !isUnsortableTime(cell) },
      ...dateReadings(notation)
    ]
  return [
    ...numberReadings(notation),
    demanding(conversion('boolean', /^(?:t|f|true|false)$/i, notation)),
    ...dateReadings(notation),
    demanding(conversion('json', /^(?:[[{]|null$)/, notation)),
    demanding(conversion('number[]', /^\{/, notation, ['numberPrefix', 'thousands'])),
    demanding(conversion('text[]', /^\{/, notation)),
    resembling('number', /^[+-]?(?:\d+(?:[.,'\s]\d{3})*(?:[.,]\d+)?(?:e[+-]\d+)?|NaN|Infinity)$/),
    resembling('utc', /^(?:\d{1,4}([./-])\d\d?\1\d{2,4}(?:,? \d\d?:\d\d.*)?|-?infinity)$/),
    { type: 'text', resembles: 'number', fits: cell => amountPattern.test(cell) }
  ]
}

/** Leading zeros and a plus sign belong to codes and phone numbers, which must keep them. */
function numberReadings(notation: Notation): readonly ColumnReading[] {
  const plain = demanding(conversion('number', numberBeginning, notation, ['numberPrefix', 'thousands']))
  const withMark = (decimalMark: DecimalMark): ColumnReading =>
    conversion('number', numberBeginning, { ...notation, decimalMark }, ['numberPrefix'])
  const rounding = conversion('number', numberBeginning, { ...notation, round: true }, ['numberPrefix', 'thousands'])
  const doubles: ColumnReading = {
    type: 'number',
    needsRounding: true,
    fits: cell => plain.fits(cell) || (isPrintedDouble(cell) && rounding.fits(cell))
  }
  if (notation.decimalMark !== undefined) return [plain, withMark(notation.decimalMark), doubles]
  return [
    plain,
    ...decimalMarks.map((mark): ColumnReading => ({ ...withMark(mark), option: ['--decimal-mark', mark] })),
    doubles
  ]
}

function dateReadings(notation: Notation): readonly ColumnReading[] {
  const withNotation = (stated: Notation): ColumnReading[] => [
    conversion('date', dateBeginning, stated),
    conversion('utc', dateBeginning, stated)
  ]
  return [
    demanding({ type: 'date', fits: cell => parseInstant(cell) !== null }),
    demanding({ type: 'utc', fits: cell => (parseInstant(cell) ?? parseInstant(`${cell}Z`)) !== null }),
    ...withNotation(notation),
    ...(notation.dateOrder === undefined ? dateOrders : []).flatMap(dateOrder =>
      withNotation({ ...notation, dateOrder }).map(
        (each): ColumnReading => ({ ...each, option: ['--date-order', dateOrder] })
      )
    )
  ]
}

/** It fits the cells that the import can convert without one of the `excluded` changes. */
function conversion(
  type: TypeName,
  beginning: RegExp,
  notation: Notation,
  excluded: readonly CellChange[] = []
): ColumnReading {
  const fits = (cell: string): boolean => {
    if (!beginning.test(cell)) return false
    const changes: CellChange[] = []
    try {
      valueOfCell(cell, type, notation, change => changes.push(change))
    } catch {
      return false
    }
    return !changes.some(change => excluded.includes(change))
  }
  return { type, fits }
}

function resembling(resembles: TypeName, pattern: RegExp): ColumnReading {
  return demanding({ type: 'text', resembles, fits: cell => pattern.test(cell) })
}

function demanding(reading: ColumnReading): ColumnReading {
  return { ...reading, demandsType: true }
}
