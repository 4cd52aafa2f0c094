// Finds the cron expressions and time zones that are invalid, or that may not mean what their author has meant.

import { refuseInput } from '../base/errors/errors.ts'
import { quote } from '../base/errors/message-text.ts'
import { warn } from '../base/process/warn.ts'
import type { JobHeader } from './format/job-record.ts'

/** The zones of three letters that mean the same to everybody. `EST` is not one, because it has no summer time. */
const clearAbbreviations = ['UTC', 'UCT', 'GMT', 'WET', 'CET', 'EET']
/** Each check creates a formatter, whose native memory is large and is freed late. So a zone is checked only once. */
const knownZones = new Set<string>()
/** A program may declare thousands of schedules with the same timing. */
const printedAmbiguities = new Set<string>()

/** @throws StrettoError BAD_REQUEST */
export function checkTimeZone(timeZone: string): void {
  if (typeof timeZone !== 'string' || !isKnownZone(timeZone))
    refuseInput("`timeZone` must be the name of a time zone, such as 'Europe/Berlin'")
}

/** Says how to rewrite an expression that is in the dialect of another scheduler. Null if it shows no sign of one. */
export function dialectAdviceFor(cron: string): string | null {
  if (/(?:^|\s)(?:CRON_)?TZ=/i.test(cron)) return 'remove the time zone from it, and pass that as the option `timeZone`'
  const fields = cron.trim().split(/\s+/)
  if (fields.length !== 5 && fields.length !== 6) return null
  const [day, month, weekday] = fields.slice(-3) as [string, string, string]
  if (fields.length === 6 && (fields[2] === '?' || month === '?'))
    return 'it seems to end with a year, as in AWS, but six fields begin with the seconds; remove the last field'
  if ([...fields.slice(0, -3), month].some(field => field.includes('?')))
    return 'outside the day and the weekday, `?` means the time of the start in some schedulers; write a number or `*`'
  // The numbers behind `#` and `/` are not weekdays.
  if (day === '?' && /(?:^|[,+-])\d/.test(weekday))
    return 'the weekday 1 is Sunday in Quartz and AWS, but Monday here; write weekdays as names, such as MON'
  if (
    [day, weekday].some(field => field.startsWith('*/')) &&
    ![day, weekday].some(field => /^(?:[*?]$|\+)/.test(field))
  )
    return (
      'with `*/`, schedulers differ on whether both the day and the weekday must fit; ' +
      'write `+` before the weekday if so, and otherwise a range instead of `*`'
    )
  return null
}

/**
 * Says why a valid schedule may run at other times than its author expects, and what to write instead; otherwise null.
 * @internal
 */
export function ambiguityOf({ cron, timeZone = 'UTC' }: JobHeader): string | null {
  if (cron === undefined) return null
  if (/^[a-z]{3}$/i.test(timeZone) && !clearAbbreviations.includes(timeZone.toUpperCase()))
    return `the time zone ${quote(timeZone)} is ambiguous: give \`timeZone\` the name of a place, such as 'Europe/London'`
  const advice = dialectAdviceFor(cron)
  return advice && `the cron expression ${quote(cron)} is ambiguous: ${advice}`
}

/** Warns about a stored schedule that would be refused as a new one. */
export function warnOfAmbiguity(id: string, ambiguity: string): void {
  if (printedAmbiguities.has(ambiguity)) return
  printedAmbiguities.add(ambiguity)
  warn(`the schedule ${quote(id)} keeps its times, but ${ambiguity}`)
}

function isKnownZone(timeZone: string): boolean {
  if (knownZones.has(timeZone)) return true
  try {
    new Intl.DateTimeFormat('en', { timeZone }).format(0)
  } catch {
    return false
  }
  knownZones.add(timeZone)
  return true
}
