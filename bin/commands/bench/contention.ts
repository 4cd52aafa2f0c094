// `stretto bench --workloads contention`: measures transactions that compete for the same records, beside PostgreSQL.
import { counterCount } from '../../../bench/contention/applications/application.ts'
import { postgresSchema } from '../../../bench/contention/applications/postgres.ts'
import { caseNames, usualCallers } from '../../../bench/contention/calls.ts'
import { type ContentionSettings, measureContention } from '../../../bench/contention/run.ts'
import { remarksOf, tablesOf } from '../../../bench/contention/tables.ts'
import { postgresStarter } from '../../../bench/testbed/stores/postgres.ts'
import { parseDuration } from '../../../lib/base/duration-text.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'
import { readDuration, readName, readNumber } from './option-values.ts'
import { measureAndPrint, readStarters, type TestbedOptions, type TestbedWorkload } from './testbed.ts'

export const contentionWorkload: TestbedWorkload = {
  name: 'contention',
  options: ['calls', 'inFlight', 'rounds', 'delay', 'duration'],
  run: runContention
}

/** In three rounds, a single caller has run in each instance. */
export const contentionDefaults = { calls: caseNames.join(), rounds: '3', delay: '0ms', duration: '4s' }

/** A transaction holds its locks during all its statements, so PostgreSQL gets the faster, prepared ones. */
const peerStarters = { postgres: () => postgresStarter(postgresSchema, { prepares: true }) }

async function runContention(options: TestbedOptions): Promise<void> {
  const settings = readSettings(options)
  const starters = readStarters(options, peerStarters)
  await measureAndPrint(
    { measure: (testbed, progress) => measureContention(testbed, starters, settings, progress), remarksOf, tablesOf },
    options
  )
}

function readSettings(options: TestbedOptions): ContentionSettings {
  const { calls, inFlight, duration, rounds, delay } = { ...contentionDefaults, ...options }
  const names = new Set(calls.split(',').map(text => readName('calls', text, caseNames)))
  const chosenCallers = inFlight?.split(',').map(readCallers)
  return {
    cases: [...names].flatMap(name =>
      [...new Set(chosenCallers ?? usualCallers[name])].map(callers => ({ name, callers }))
    ),
    durationMs: readDuration(duration),
    rounds: readNumber('rounds', rounds, 1),
    delayMs: parseDuration(delay)
  }
}

/** In the call `separate`, each caller needs a counter of its own. */
function readCallers(text: string): number {
  const callers = readNumber('in-flight', text, 1)
  if (callers <= counterCount) return callers
  throw new UsageError(`--in-flight '${text}' is too many for the workload contention: use at most ${counterCount}`)
}
