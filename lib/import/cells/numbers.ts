// Reads the numbers of a table. A number keeps all its digits, unless the user allows rounding.
import { WrittenNumber } from '../../export/exact-json.ts'
import { CellError, refuseCell } from './cell-error.ts'
import type { NoteChange } from './change-counts.ts'
import { type DecimalMark, decimalMarks, type Notation } from './notation.ts'

/** A double keeps any number with so few digits. */
const exactDigits = 15
/** The further digits of sqlite3 can be wrong: it prints 10.25 as 10.249999999999999999. */
const reliableDigits = 18
const integerPattern = /^-?(?:0|[1-9]\d{0,14})$/
const ambiguousPattern = /^[+-]?[1-9]\d{0,2}\.\d{3}$/
const patterns = { '.': patternsFor('.', ','), ',': patternsFor(',', '.') }

/** The groups must be regular, so that a wrong mark cannot turn 19.90 into 1990. */
function patternsFor(mark: DecimalMark, other: DecimalMark): { readonly plain: RegExp; readonly grouped: RegExp } {
  const separator = `[${other}'\u2019 \u00a0\u202f]`
  return {
    plain: new RegExp(String.raw`^[+-]?(?:\d+(?:[${mark}]\d*)?|[${mark}]\d+)(?:e[+-]?\d+)?$`, 'i'),
    grouped: new RegExp(String.raw`^[+-]?[1-9]\d{0,2}(${separator})\d{3}(?:\1\d{3})*(?:[${mark}]\d+)?$`)
  }
}

/** @throws CellError */
export function numberOfCell(text: string, notation: Notation, note: NoteChange): number {
  // Most numbers are ids and counts, which need none of the checks.
  if (integerPattern.test(text)) return Number(text)
  const { decimalMark } = notation
  const decimal =
    decimalMark === undefined ? withAssumedPoint(text, notation, note) : withStatedMark(text, decimalMark, note)
  if (/^(?:\+|-?0\d)/.test(decimal)) note('numberPrefix')
  const number = Number(decimal)
  const isExact = (decimal.length <= exactDigits && !/e/i.test(decimal)) || String(number) === decimal
  return isExact ? number : numberOfWritten(new WrittenNumber(decimal), notation, note)
}

/** Only fractions are ever rounded, because a long whole number is likely to be an id. @throws CellError */
export function numberOfWritten(written: WrittenNumber, { round }: Notation, note: NoteChange): number {
  const { exact, text } = written
  if (exact !== null) return exact
  const nearest = Number(text)
  const isRoundable = /e/i.test(text) ? Number.isFinite(nearest) : Math.abs(nearest) <= Number.MAX_SAFE_INTEGER
  if (isRoundable && round === true) {
    note('rounded')
    return nearest
  }
  const fault = `${written.roundingText}: to keep its digits, give the column the type text`
  throw isRoundable ? new CellError(`${fault}, or else add --round`, ['--round']) : new CellError(fault)
}

/** Whether a long fraction has the digits of a double, as sqlite3 and `%.17g` print it, unlike an exact decimal. */
export function isPrintedDouble(text: string): boolean {
  const digitsOf = (decimal: string): string => decimal.replaceAll(/^[-0.,]+|e.*|\D/gi, '').slice(0, reliableDigits)
  const digits = digitsOf(text)
  if (digits.length <= exactDigits) return false
  const expected = digitsOf(Number(text).toPrecision(digits.length))
  return digits === expected || (digits.length === reliableDigits && digitsOf(String(BigInt(digits) + 1n)) === expected)
}

function withAssumedPoint(text: string, { hasSemicolons }: Notation, note: NoteChange): string {
  const isAmbiguous = ambiguousPattern.test(text)
  if (!patterns['.'].plain.test(text) || (isAmbiguous && hasSemicolons)) refuseNumber(text, undefined)
  if (text.includes('.')) note(isAmbiguous ? 'ambiguousPoint' : 'decimalPoint')
  return text
}

function withStatedMark(text: string, mark: DecimalMark, note: NoteChange): string {
  if (patterns[mark].plain.test(text)) return text.replace(',', '.')
  const [, separator] = patterns[mark].grouped.exec(text) ?? refuseNumber(text, mark)
  note('thousands')
  return text.replaceAll(separator!, '').replace(',', '.')
}

function refuseNumber(text: string, stated: DecimalMark | undefined): never {
  const [mark, other] = decimalMarks.filter(
    each => patterns[each].plain.test(text) || patterns[each].grouped.test(text)
  )
  if (mark === undefined) refuseCell(text, 'is not a number')
  if (stated !== undefined) refuseCell(text, `is not a number with --decimal-mark '${stated}'`)
  if (other === undefined) refuseCell(text, `needs --decimal-mark '${mark}'`, ['--decimal-mark', mark])
  refuseCell(text, "may have a thousands separator: add --decimal-mark '.' or --decimal-mark ','")
}
