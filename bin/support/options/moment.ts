// Reads `--at`: a revision, or a time as `date`, logs and databases write it.
// A string that could mean two moments is refused.

import type { RestoreLimit } from '../../../lib/backup/restore/restore-plan.ts'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'

const months = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec']
const weekdays = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat']
const minuteMs = 60_000
const dayMs = 86_400_000
const textLengthMax = 100

const weekday = `(?:(?<weekday>${weekdays.join('|')}),? )?`
const year = String.raw`(?<year>\d{4})`
const month = `(?<month>${months.join('|')})`
const day = String.raw`(?<day>\d\d?)`
const clock = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?)?(?: ?(?<half>[ap])m\b)?`
const zone = '(?: ?(?<zone>[a-z(+-].*))?'

const forms = [
  // ISO 8601, SQL, systemd and nginx: 2026-12-23T10:15:00Z, Wed 2026-12-23 10:15:00 UTC, 2026/12/23 10:15:00
  String.raw`${year}[-/](?<month>\d\d)[-/](?<day>\d\d)(?:[t ]${clock}${zone})?`,
  // date: Wed Dec 23 10:15:00 UTC 2026
  `${month} ${day} ${clock}${zone} ${year}`,
  // git: Wed Dec 23 10:15:00 2026 +0100
  `${month} ${day} ${clock} ${year}${zone}`,
  // JavaScript: Wed Dec 23 2026 10:15:00 GMT+0100 (Central European Standard Time)
  `${month} ${day},? ${year},? ${clock}${zone}`,
  // Mail, HTTP and access logs: Wed, 23 Dec 2026 10:15:00 GMT, 23/Dec/2026:10:15:00 +0100
  `${day}[ /]${month}[ /]${year}[ :]${clock}${zone}`,
  // date in some locales: Wed 23 Dec 10:15:00 GMT 2026
  `${day} ${month} ${clock}${zone} ${year}`
].map(form => new RegExp(`^${weekday}${form}$`))

/** An offset may be followed by the name of its zone in any language, which then says nothing more. */
const offsetPattern = /^(?:utc|gmt)?(?<sign>[+-])(?<hours>\d\d?)(?::?(?<minutes>\d\d))?(?: [a-z]{3,5}| \(.+\))?$/

type Parts = Readonly<Partial<Record<string, string>>>

/** @throws UsageError */
export function readMoment(text: string, flag = '--at'): RestoreLimit {
  const refuse = (fault: string): never => {
    throw new UsageError(`'${text.slice(0, textLengthMax)}' in ${flag} ${fault}`)
  }
  const plain = text.length > textLengthMax ? '' : text.trim().toLowerCase().replaceAll(/\s+/g, ' ')
  if (/^\d+$/.test(plain) && Number.isSafeInteger(Number(plain))) return { revision: Number(plain) }
  const [, seconds, fraction] = /^@(\d{1,11})(?:\.(\d{1,9}))?$/.exec(plain) ?? []
  if (seconds !== undefined) return { time: Number(seconds) * 1_000 + millisecondsOf(fraction) }
  const parts = forms.map(form => form.exec(plain)?.groups).find(found => found !== undefined)
  if (parts === undefined)
    return refuse('is neither a time nor a revision: write it as 2026-12-23T10:15:00Z, or as a number')
  const asUtc = timeAsUtc(parts) ?? refuse('is not a valid date or time of day')
  const name = parts['zone']?.replace(/^\((.*)\)$/, '$1')
  const offsetMs = name === undefined ? null : offsetOf(name)
  if (offsetMs !== null) return { time: asUtc - offsetMs }
  const times = localTimes(asUtc).filter(time => name === undefined || localZoneNames(time).includes(name))
  if (times.length === 1) return { time: times[0]! }
  const advice = 'write its offset, such as +01:00, or Z for UTC'
  if (name !== undefined) return refuse(`has a time zone other than this machine's: ${advice}`)
  return refuse(`${times.length === 0 ? 'was skipped' : 'occurred twice'} when the clocks were changed: ${advice}`)
}

function millisecondsOf(fraction = ''): number {
  return Number(fraction.padEnd(3, '0').slice(0, 3))
}

/** The time if its zone were UTC; null if a part is out of range, or the weekday is wrong. */
function timeAsUtc(parts: Parts): number | null {
  const number = (name: string): number => Number(parts[name] ?? 0)
  const { half, weekday: named } = parts
  if (half !== undefined && (number('hour') < 1 || number('hour') > 12)) return null
  const hour = half === undefined ? number('hour') : (number('hour') % 12) + (half === 'p' ? 12 : 0)
  const monthIndex = months.includes(parts['month']!) ? months.indexOf(parts['month']!) : number('month') - 1
  const given = [number('year'), monthIndex, number('day'), hour, number('minute'), number('second')] as const
  const date = new Date(Date.UTC(...given, millisecondsOf(parts['fraction'])))
  const found = [
    date.getUTCFullYear(),
    date.getUTCMonth(),
    date.getUTCDate(),
    date.getUTCHours(),
    date.getUTCMinutes(),
    date.getUTCSeconds()
  ]
  const isExact = found.every((value, at) => value === given[at])
  return isExact && (named === undefined || named === weekdays[date.getUTCDay()]) ? date.getTime() : null
}

/** Null unless the zone is UTC or a valid offset from it. */
function offsetOf(name: string): number | null {
  if (['z', 'utc', 'gmt'].includes(name)) return 0
  const { sign, hours, minutes = '0' } = offsetPattern.exec(name)?.groups ?? {}
  if (sign === undefined || Number(hours) > 14 || Number(minutes) > 59) return null
  return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * minuteMs
}

/**
 * The moments at which the clock of this machine showed this time: none or two around a change of daylight saving time.
 */
function localTimes(asUtc: number): number[] {
  const behindMs = (time: number): number => new Date(time).getTimezoneOffset() * minuteMs
  const candidates = new Set([asUtc - dayMs, asUtc + dayMs].map(time => asUtc + behindMs(time)))
  return [...candidates].filter(time => time - behindMs(time) === asUtc)
}

/** Abbreviations such as EST or IST name different zones in different countries, so only the local one is accepted. */
function localZoneNames(time: number): string[] {
  return ['en-US', 'en-GB', 'en-AU', 'en-IN'].flatMap(locale => {
    const parts = new Intl.DateTimeFormat(locale, { timeZoneName: 'short' }).formatToParts(time)
    return parts.filter(({ type }) => type === 'timeZoneName').map(({ value }) => value.toLowerCase())
  })
}
