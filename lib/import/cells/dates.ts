// Reads the dates of a table. Other forms are rewritten as RFC 3339, so that `parseInstant` alone knows the calendar.
import { instantFormsText, parseInstant } from '../../protocol/kv/indexes/instant.ts'
import { refuseCell } from './cell-error.ts'
import type { NoteChange } from './change-counts.ts'
import { type DateOrder, dateOrders, type Notation } from './notation.ts'

const dayPattern = String.raw`(\d{4}|\d\d?)([./-])(\d\d?)\2(\d{4}|\d\d?)`
const timePattern = String.raw`(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?)(?:\s?([AP])M)?`
/** Other names of zones are ambiguous, so they may only follow an offset, as Go writes them. */
const zonePattern = String.raw`(Z|UTC|GMT)|([+-][\d:]{2,8})(?: [A-Z]{3,5})?`
const datePattern = new RegExp(`^${dayPattern}(?:(?:T|,? {1,2})${timePattern}(?: ?(?:${zonePattern}))?)?$`, 'i')

/**
 * Returns the text of `toISOString`, as a client stores a `Date`.
 * @param isUtc - A time without a zone is in UTC.
 * @throws CellError
 */
export function dateOfCell(text: string, isUtc: boolean, notation: Notation, note: NoteChange): string {
  const date = readStandard(text, isUtc, note)
  if (date !== null) return date
  const standard = standardFormOf(text, notation, note)
  return readStandard(standard, isUtc, note) ?? refuseDate(text, standard)
}

function readStandard(text: string, isUtc: boolean, note: NoteChange): string | null {
  const instant = parseInstant(text) ?? (isUtc ? parseInstant(`${text}Z`) : null)
  if (instant === null) return null
  if (/\.\d{3}0*[1-9]/.test(text)) note('microseconds')
  if (text.includes(':60')) note('leapSecond')
  if (/:[\d.]+[+-][0:]*[1-9]/.test(text)) note('offset')
  return new Date(instant).toISOString()
}

function standardFormOf(text: string, notation: Notation, note: NoteChange): string {
  const match = datePattern.exec(text)
  if (match === null) return text
  const [, first, , second, third, hour, afterHour, meridiem, utc, offset = ''] = match
  const day = standardDayOf(text, [first!, second!, third!], notation)
  if (!text.startsWith(day)) note('localDate')
  if (hour === undefined) return day
  if (meridiem !== undefined && Number(hour) > 12) return text
  const hours = meridiem === undefined ? hour : String((Number(hour) % 12) + (/p/i.test(meridiem) ? 12 : 0))
  return `${day}T${hours.padStart(2, '0')}${afterHour!.replace(',', '.')}${utc === undefined ? offset : 'Z'}`
}

function standardDayOf(text: string, parts: readonly string[], { dateOrder, earliestYear }: Notation): string {
  if (parts[0]!.length === 4) return dayInOrder(parts, 'ymd') ?? refuseDate(text)
  if (parts[2]!.length === 2 && earliestYear === undefined)
    refuseCell(text, 'has no century: add --earliest-year, such as 1950 for the years 1950 to 2049')
  if (dateOrder !== undefined)
    return (
      dayInOrder(parts, dateOrder, earliestYear) ?? refuseCell(text, `is not a date with --date-order ${dateOrder}`)
    )
  const orders = dateOrders.filter(order => dayInOrder(parts, order, earliestYear) !== null)
  if (orders.length === 0) refuseDate(text)
  refuseCell(
    text,
    `needs --date-order ${orders.join(' or ')}`,
    orders.length === 1 ? ['--date-order', orders[0]!] : undefined
  )
}

/** Returns null if there is no such day. */
function dayInOrder(parts: readonly string[], order: DateOrder, earliestYear?: number): string | null {
  const part = (letter: string): string => parts[order.indexOf(letter)]!
  const isShort = part('y').length === 2 && earliestYear !== undefined
  const year = isShort ? earliestYear + ((Number(part('y')) + 100 - (earliestYear % 100)) % 100) : part('y')
  const day = `${year}-${part('m').padStart(2, '0')}-${part('d').padStart(2, '0')}`
  return parseInstant(day) === null ? null : day
}

function refuseDate(text: string, standard = text): never {
  if (parseInstant(`${standard}Z`) === null) refuseCell(text, `is not a date: write ${instantFormsText}`)
  refuseCell(text, 'has no time zone: if it is in UTC, give the column the type utc')
}
