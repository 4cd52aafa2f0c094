// The check after each turn of the workload `contention`: a store must hold what its acknowledged calls have written.
import { counterCount, type Totals } from './application.ts'
import type { Effects, Tally } from './tally.ts'

/**
 * Describes the first fault, or returns null. It compares counter by counter, because in a sum a repeated transaction
 * could hide a lost one. A failed call whose fate is unknown may count or not.
 */
export function findFault({ counters, tickets }: Totals, tallies: readonly Tally[]): string | null {
  if (counters.length !== counterCount) return `it has ${counters.length} of ${counterCount} counters`
  const compare = (what: string, stored: number, countOf: (effects: Effects) => number): string | null => {
    const least = tallies.reduce((sum, { acknowledged }) => sum + countOf(acknowledged), 0)
    const most = tallies.reduce((sum, { possible }) => sum + countOf(possible), least)
    if (stored >= least && stored <= most) return null
    return `${what} is ${stored} instead of ${least === most ? least : `${least} to ${most}`}`
  }
  const faults = [
    ...counters.map((value, number) => compare(`counter ${number}`, value, effects => effects.counters[number]!)),
    compare('the number of rows', tickets.length, ({ rows }) => rows),
    new Set(tickets).size < tickets.length ? 'two transactions have committed after they read the same value' : null
  ]
  return faults.find(fault => fault !== null) ?? null
}
