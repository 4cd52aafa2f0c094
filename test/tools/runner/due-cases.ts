// Lets the cases of one long test file take turns, so that a part of it runs every day.
import type { Test } from 'tap'
import { day } from '../../helpers/daily.ts'
import { casesOfDay } from './schedule.ts'

/** Returns all cases, unless long jobs take turns in this run. Those of other days are then reported as skipped. */
export function dueCases<T>(t: Test, name: string, cases: readonly T[]): readonly T[] {
  if (process.env['TAKES_TURNS'] !== '1') return cases
  const due = casesOfDay(cases, day)
  t.pass(`${cases.length - due.length} of ${cases.length} ${name}`, { skip: 'their turn is on another day' })
  return due
}
