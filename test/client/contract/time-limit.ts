// Gives a call of the table a time limit of one second, and says whether it has overrun it.
import { endOf, type Subject } from './check.ts'
import { type Outcome, patientMs, type Trial, type TrialOptions } from './stage.ts'
import { rows } from './table.ts'

export const limitMs = 1_000
/** A call may end this much before or after its limit. */
export const toleranceMs = 150

export const rowsWithLimit = rows.filter(({ limit }) => limit !== null)

/** The client is patient, so a step that ignores the timeout of its call shows. Only `wait` relies on the client's. */
export function beginLimited({ stage, row }: Subject, options: TrialOptions = {}): Promise<Trial> {
  return stage.begin(row, { ...options, timeout: row.limit === 'wait' ? limitMs : patientMs })
}

export function callLimited({ row }: Subject, trial: Trial, hangsAfterMs: number): Promise<Outcome> {
  return trial.call({ [row.limit!]: limitMs }, hangsAfterMs)
}

export function overrun({ row }: Subject, outcome: Outcome, allowedMs: number): string | false {
  // A lock has the timeout of the client to join its queue, then its `wait`, and half a second to name the holder.
  const extraMs = row.limit === 'wait' ? limitMs + 500 : 0
  const isLate = outcome.hangs === true || outcome.ms > allowedMs + extraMs + toleranceMs
  return isLate && `takes ${Math.round(outcome.ms)} ms, and ${endOf(outcome)}`
}
