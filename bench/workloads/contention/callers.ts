// Runs the callers of one instance in the workload `contention`, and counts what becomes of their calls.
import { setTimeout as sleep } from 'node:timers/promises'
import { type Pace, paceCalls } from '../../runner/pace.ts'
import { zoneCount } from '../../runner/zones.ts'
import { type Application, counterCount } from './application.ts'
import { type Call, type CallName, drawCall } from './calls.ts'

/** What some calls add to the totals of a store. */
export interface Effects {
  /** How often they raise each counter. */
  readonly counters: number[]
  rows: number
}

export interface Tally {
  /** Until the last call has ended. */
  elapsedMs: number
  commits: number
  /** How often the functions of all calls have run, and the most runs of one call. */
  runs: number
  runsMax: number
  readonly timesMs: number[]
  /** The error code of each failed call. */
  readonly failures: string[]
  readonly acknowledged: Effects
  /** The effects of the failed calls that may have been applied. */
  readonly possible: Effects
}

/** A call that fails immediately would otherwise keep its process from doing anything else. */
const failurePauseMs = 10

/** Each caller makes at least one call. The returned function lets the pending calls end, and gives the tally. */
export function startCallers(
  application: Pick<Application, 'transact'>,
  turn: number,
  name: CallName,
  pace: Pace,
  instance: number
): () => Promise<Tally> {
  const counts = { elapsedMs: 0, commits: 0, runs: 0, runsMax: 0 }
  const tally: Tally = { ...counts, timesMs: [], failures: [], acknowledged: noEffects(), possible: noEffects() }
  const startedAt = performance.now()
  let isStopped = false
  let unexpected: Error | null = null

  /** Returns how long the caller pauses afterwards. */
  async function make(call: Call, calledAt: number): Promise<number> {
    let runs = 0
    try {
      await application.transact(turn, tx => {
        runs++
        return call.run(tx)
      })
      tally.commits++
      addEffects(tally.acknowledged, call)
      return call.pauseMs ?? 0
    } catch (error) {
      if (!hasFate(error)) {
        unexpected ??= error as Error
        isStopped = true
        return 0
      }
      tally.failures.push(error.code)
      if (error.fate !== 'not-applied') addEffects(tally.possible, call)
      return call.pauseMs ?? failurePauseMs
    } finally {
      tally.runs += runs
      tally.runsMax = Math.max(tally.runsMax, runs)
      tally.timesMs.push(performance.now() - calledAt)
      tally.elapsedMs = performance.now() - startedAt
    }
  }

  async function callOnce(caller: number, dueAt: number): Promise<void> {
    const pauseMs = await make(drawCall[name]((caller * zoneCount + instance) % counterCount), dueAt)
    if (pauseMs > 0 && !isStopped) await sleep(pauseMs)
  }

  const ended = paceCalls(pace, callOnce, () => !isStopped)
  return async () => {
    isStopped = true
    await ended
    if (unexpected !== null) throw unexpected
    return tally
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
