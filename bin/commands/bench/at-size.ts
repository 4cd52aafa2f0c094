// `stretto bench --workloads at-size`: measures the load, the queries and the builds of a large collection.
import { postgresOrdersStarter } from '../../../bench/at-size/postgres.ts'
import { type AtSizeReport, type AtSizeSettings, measureAtSize, rowNames } from '../../../bench/at-size/run.ts'
import { strettoOrdersStarter } from '../../../bench/at-size/stretto.ts'
import { reportsThreads } from '../../../bench/host.ts'
import { cellOf, type Table } from '../../../bench/testbed/table.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'
import { readName, readNumber } from './option-values.ts'
import { measureAndPrint, readSystems, type TestbedOptions, type TestbedWorkload } from './testbed.ts'

export const atSizeWorkload: TestbedWorkload = {
  name: 'at-size',
  options: ['calls', 'rounds', 'records', 'rate'],
  run: runAtSize
}

export const atSizeDefaults = { records: '100000', calls: rowNames.join(), rounds: '5', rate: '10' }
const recordsMin = 100

async function runAtSize(options: TestbedOptions): Promise<void> {
  if (!options.thread) throw new UsageError('the workload at-size does not support --no-thread')
  const settings = readSettings(options)
  const starters = readSystems(options, { postgres: postgresOrdersStarter }, strettoOrdersStarter)
  if (!reportsThreads()) throw new UsageError('the workload at-size needs the statistics of threads in /proc of Linux')
  await measureAndPrint(
    { measure: (testbed, progress) => measureAtSize(testbed, starters, settings, progress), remarksOf, tablesOf },
    options
  )
}

function readSettings(options: TestbedOptions): AtSizeSettings {
  const { records, calls, rounds, rate } = { ...atSizeDefaults, ...options }
  const chosen = calls.split(',').map(text => readName('calls', text, rowNames))
  return {
    records: readNumber('records', records, recordsMin),
    rows: rowNames.filter(name => chosen.includes(name)),
    rounds: readNumber('rounds', rounds, 1),
    writesPerSecond: readNumber('rate', rate, 1)
  }
}

function remarksOf({ stores, settings }: AtSizeReport): string[] {
  return [
    ...Object.entries(stores).map(([name, description]) => `${name}: ${description}.`),
    `Each store had ${settings.records} records, on three servers for a build and otherwise on one.`,
    'Figures are medians, with the range of the rounds in parentheses. A ratio below 1 is better.'
  ]
}

function tablesOf({ figures }: AtSizeReport): Table[] {
  const rows = figures.map(({ row, measure, store, value, ratio }) => [row, measure, store, value, ratio].map(cellOf))
  return [{ head: ['call', 'measure', 'store', 'value', 'stretto / store'], rows }]
}
