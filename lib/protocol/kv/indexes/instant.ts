// Reads the text of a date for fields with `type: 'date'`.
//
// The results are stored in indexes, so this grammar is frozen. It does not use `Date.parse`, whose results for most
// texts depend on the runtime and its time zone. It accepts RFC 3339, the signed years of `toISOString`, and the space
// and the offsets that PostgreSQL writes. Seconds are optional, as in ISO 8601.
//
// A day alone is its midnight in UTC, as in JavaScript. A time without a zone is refused, because programs read it in
// their own zones, and so disagree about its instant.

const dayPattern = String.raw`(?!-0{6})(\d{4}|[+-]\d{6})-(0[1-9]|1[0-2])-(\d\d)`
const timePattern = String.raw`([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d|60)(?:\.(\d+))?)?`
const zonePattern = String.raw`[Zz]|([+-])([01]\d|2[0-3])(?::?([0-5]\d)(?::([0-5]\d))?)?`
const instantPattern = new RegExp(`^${dayPattern}(?:[Tt ]${timePattern}(?:${zonePattern}))?$`)
const sortablePattern = /^\d{4}-\d\d-\d\d(?:T\d\d:\d\d:[0-5]\d\.\d{3}Z)?$/

/** The range of a JavaScript date, in both directions. */
const instantMax = 8.64e15
const daysBeforeMonth = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365]
const epochDay = firstDayOf(1970, 1)

/** Describes the grammar in messages. */
export const instantFormsText = 'a time with its zone, such as 2030-01-07T09:30:00Z, or a day, such as 2030-01-07'

/**
 * Returns the milliseconds since 1970, or null if the text is not a date. Further digits of the fraction are cut off,
 * and a leap second counts as the second that follows it.
 */
export function parseInstant(text: string): number | null {
  const match = instantPattern.exec(text)
  if (match === null) return null
  const [, year, month, day, hour, minute, second, fraction = '', sign, ...offset] = match
  const days = firstDayOf(Number(year), Number(month)) + Number(day) - 1
  if (day === '00' || days >= firstDayOf(Number(year), Number(month) + 1)) return null
  const seconds = secondsOf(hour, minute, second) - (sign === '-' ? -1 : 1) * secondsOf(...offset)
  const instant = ((days - epochDay) * 86_400 + seconds) * 1_000 + Number(fraction.slice(0, 3).padEnd(3, '0'))
  return Math.abs(instant) <= instantMax ? instant : null
}

/** A quick test that also accepts days which do not exist. */
export function hasInstantForm(text: string): boolean {
  return instantPattern.test(text)
}

/** Whether the text is a time that does not sort as its instant does among the texts of `toISOString`. */
export function isUnsortableTime(text: string): boolean {
  return !sortablePattern.test(text) && parseInstant(text) !== null
}

/** Whether the text is a time that lacks only its zone, as PostgreSQL writes the type `timestamp`. */
export function isZonelessTime(text: string): boolean {
  return hasInstantForm(`${text}Z`)
}

/** Counts days from a fixed one in the Gregorian calendar. Month 13 is the January that follows. */
function firstDayOf(year: number, month: number): number {
  const lastFebruary = month > 2 ? year : year - 1
  const leapDays = Math.floor(lastFebruary / 4) - Math.floor(lastFebruary / 100) + Math.floor(lastFebruary / 400)
  return 365 * year + leapDays + daysBeforeMonth[month - 1]!
}

function secondsOf(hours = '0', minutes = '0', seconds = '0'): number {
  return Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds)
}
