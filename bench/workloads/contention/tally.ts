// Counts what becomes of the transactions of one instance in the workload `contention`, for its figures and its audit.
import { type CallRecord, recordCallers } from '../../runner/callers.ts'
import type { Pace } from '../../runner/pace.ts'
import { zoneCount } from '../../runner/zones.ts'
import { type Application, counterCount } from './application.ts'
import { type Call, type CallName, drawCall, longPauseMs } from './calls.ts'

/** What some calls add to the totals of a store. */
export interface Effects {
  /** How often they raise each counter. */
  readonly counters: number[]
  rows: number
}

export interface Tally extends Omit<CallRecord, 'errors'> {
  commits: number
  /** How often the functions of all calls have run, and the most runs of one call. */
  runs: number
  runsMax: number
  /** The error code of each failed call. */
  readonly failures: string[]
  readonly acknowledged: Effects
  /** The effects of the failed calls that may have been applied. */
  readonly possible: Effects
}

/** Each caller makes at least one call. The returned function lets the pending calls end, and gives the tally. */
export function startTally(
  application: Pick<Application, 'transact'>,
  turn: number,
  name: CallName,
  pace: Pace,
  instance: number
): () => Promise<Tally> {
  const counts = { commits: 0, runs: 0, runsMax: 0, acknowledged: noEffects(), possible: noEffects() }
  const stop = recordCallers(name === 'long' ? { ...pace, pauseMs: longPauseMs } : pace, async caller => {
    const call = drawCall[name]((caller * zoneCount + instance) % counterCount)
    let runs = 0
    try {
      await application.transact(turn, tx => {
        counts.runs++
        counts.runsMax = Math.max(counts.runsMax, ++runs)
        return call.run(tx)
      })
    } catch (error) {
      if (hasFate(error) && error.fate !== 'not-applied') addEffects(counts.possible, call)
      throw error
    }
    counts.commits++
    addEffects(counts.acknowledged, call)
  })
  return async () => {
    const { errors, ...record } = await stop()
    const failures = errors.map(error => {
      if (!hasFate(error)) throw error
      return error.code
    })
    return { ...record, ...counts, failures }
  }
}

/** Each build has an error class of its own. Any other error is no result of contention, and ends the benchmark. */
function hasFate(error: unknown): error is { readonly code: string; readonly fate: string } {
  return error instanceof Error && 'fate' in error
}

function noEffects(): Effects {
  return { counters: Array.from({ length: counterCount }, () => 0), rows: 0 }
}

function addEffects(effects: Effects, { raises, insertsRow }: Call): void {
  for (const counter of raises) effects.counters[counter]!++
  if (insertsRow) effects.rows++
}
