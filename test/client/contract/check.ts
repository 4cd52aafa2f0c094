// Checks one promise for the rows of the table. A cell is one row in one circumstance.
//
// A cell fails if it finds a breach that no exception allows. An exception fails if one of its rows does not need it.
import type { Test } from 'tap'
import { onTestbed } from '../../tools/scoreboard/testbed/testbed.ts'
import { exceptions, type PromiseName } from './exceptions.ts'
import type { Row } from './row.ts'
import { type Outcome, Stage } from './stage.ts'

/** Each item says how the call has broken the promise, or is false if that check has passed. */
export type Breaches = readonly (string | false)[]

/** What a call does if nothing disturbs it. */
interface UndisturbedRun {
  readonly outcome: Outcome
  readonly before: string
  readonly after: string
  /** This differs from `after` if the client has held a lock or a job. */
  readonly afterClose: string
}

export interface Subject {
  readonly stage: Stage
  readonly row: Row
  readonly usual: UndisturbedRun
}

/** Returns the circumstances by their names. One is false if it does not apply to the row. */
type Circumstances = (subject: Subject) => Promise<CircumstancesByName> | CircumstancesByName
type CircumstancesByName = Readonly<Record<string, false | (() => Promise<Breaches>)>>

/** The circumstances are directed, so one seed serves. */
const seed = 1

/** Shares of the usual duration of a call, at which it is between its first and between its last steps. */
export const [early, late] = [0.3, 0.75]

export function checkPromise(t: Test, promise: PromiseName, rows: readonly Row[], circumstances: Circumstances): void {
  for (const row of rows) {
    void t.test(row.name, async t => {
      const found = await breachesOf(row, circumstances)
      const allowed = exceptions.filter(each => each.promise === promise && each.rows.includes(row.name))
      const failures = found.filter(text => !allowed.some(({ breach }) => breach.test(text)))
      const unused = allowed.filter(({ breach }) => !found.some(text => breach.test(text)))
      t.strictSame(failures, [], 'keeps the promise')
      if (allowed.length > 0) t.strictSame(unused, [], 'needs its exceptions')
    })
  }
}

/** Runs the cells of a row on a cluster of its own. Each breach has the form `circumstance: what has happened`. */
async function breachesOf(row: Row, circumstances: Circumstances): Promise<string[]> {
  const found: string[] = []
  await onTestbed({}, async testbed => {
    const stage = await Stage.start(testbed, row.family.service)
    const subject = { stage, row, usual: await runUndisturbed(stage, row) }
    for (const [name, run] of Object.entries(await circumstances(subject))) {
      if (run === false) continue
      for (const breach of await run()) if (breach !== false) found.push(`${name}: ${breach}`)
    }
    return {}
  })(seed)
  return found
}

async function runUndisturbed(stage: Stage, row: Row): Promise<UndisturbedRun> {
  const trial = await stage.begin(row)
  const before = await trial.state()
  const outcome = await trial.call()
  if (outcome.error || outcome.hangs)
    throw new Error(`undisturbed, the call ${endOf(outcome)}`, { cause: outcome.error })
  const after = await trial.state()
  await trial.db.close()
  return { outcome, before, after, afterClose: await trial.state() }
}

export function endOf({ text, error, hangs }: Outcome): string {
  return hangs ? text : `${error ? 'rejects with' : 'returns'} ${text}`
}

/** Compares the state with what the call has reported. */
export function untrueFate({ row, usual }: Subject, outcome: Outcome, state: string): string | false {
  if (row.goesOn || outcome.hangs) return false
  const { before, after } = usual
  // A call that has given up its wait for a lock must not hold it, whatever has become of its write.
  const mayHaveEffect = outcome.error?.fate === 'unknown' && !row.endsOnClose
  const isTrue = outcome.error
    ? state === before || (mayHaveEffect && (state === after || row.isStepwise))
    : state === after
  return !isTrue && `leaves ${state}, although it ${endOf(outcome)}`
}
