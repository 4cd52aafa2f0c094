// `npm run bench:publish [-- DIRECTORY]`: measures the main tables of the performance page and the chart of the README.
//
// The directory keeps the JSON and the HTML of each run. A run whose JSON is there is not repeated, so the command can
// continue after an interruption. `--only NAME` writes a single table, and leaves the chart as it is.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { launcherFile, rootDirectory } from '../../bin/launcher.ts'
import { assert } from '../../lib/base/assert.ts'
import type { Metric } from '../runner/metric.ts'
import { comparedBy, type Result } from '../runner/result.ts'
import { transferCpuTime } from '../workloads/transfer/transfer.ts'
import { type ChartRow, comparisonChart } from './comparison-chart.ts'
import { labelOf, markdownReport } from './markdown.ts'
import { type BenchReport, withoutBaselines } from './report.ts'

interface Run {
  readonly options: string
  /** The chart shows the results beside this peer, under this heading. */
  readonly chart?: readonly [peer: string, heading: string]
  /** Selects the results for the chart. */
  readonly isCharted?: (result: Result) => boolean
  /** Each result gets a second row, which compares the systems by this figure. */
  readonly secondMetric?: Metric
}

const besideEtcd = ['etcd', 'Beside etcd'] as const
const besidePostgres = ['postgres', 'Beside PostgreSQL with two synchronous standbys'] as const

/** Each name marks a place in the page. */
const runs: Readonly<Record<string, Run>> = {
  lone: { options: 'first-puts,put,get --in-flight 1 --peer etcd', chart: besideEtcd },
  calls: {
    options: 'put,get,range100 --in-flight 64,1000 --connections 16 --peer etcd,redis --duration 8s',
    chart: besideEtcd
  },
  ycsb: { options: 'ycsb-a,ycsb-c,ycsb-e --in-flight 64 --connections 16 --peer etcd', chart: besideEtcd },
  values: {
    options: 'grow-values --peer etcd --duration 4s',
    chart: besideEtcd,
    isCharted: ({ parameters }) => parameters['valueBytes'] === 1_048_576
  },
  failover: { options: 'gap,restart --peer etcd --kills 3', chart: besideEtcd },
  quiet: {
    options: 'quiet --peer postgres --rounds 3 --duration 2s',
    chart: besidePostgres,
    isCharted: ({ parameters }) => parameters['call'] !== 'idle'
  },
  contention: { options: 'contention --calls record,order,count --peer postgres --duration 2s', chart: besidePostgres },
  rush: {
    options: 'rush --peer postgres --duration 1s',
    chart: besidePostgres,
    isCharted: ({ parameters }) => parameters['multiple'] === 10
  },
  transfer: {
    options: 'transfer --calls branch,branches --peer postgres,transact,table',
    secondMetric: transferCpuTime
  },
  jobs: { options: 'jobs --peer redis', chart: ['redis', 'Beside BullMQ on a single Redis that syncs each write'] }
}

const { values, positionals } = parseArgs({ options: { only: { type: 'string' } }, allowPositionals: true })
const chosen = Object.entries(runs).filter(([name]) => name === (values.only ?? name))
if (chosen.length === 0) {
  console.error(`invalid --only '${values.only}': use ${Object.keys(runs).join(', ')}`)
  process.exit(2)
}
const directory = positionals[0] ?? mkdtempSync(join(tmpdir(), 'stretto-publish-'))
mkdirSync(directory, { recursive: true })
console.error(`The reports are kept in ${directory}.`)
const page = new URL('docs/core/performance.md', rootDirectory)
const chartRows: ChartRow[] = []
for (const [name, { options, chart, isCharted = () => true, secondMetric }] of chosen) {
  const { machine, results } = measure(name, options)
  const rows = [...results, ...(secondMetric ? results.map(result => comparedBy(result, secondMetric)) : [])]
  const place = new RegExp(`(?<=<!-- measured ${name} -->\n)[^]*?(?=<!-- end -->)`)
  const text = readFileSync(page, 'utf8')
  assert(place.test(text), `the performance page has a place for ${name}`)
  writeFileSync(
    page,
    text.replace(place, () => markdownReport(`npm run bench -- --workloads ${options}`, machine, rows))
  )
  for (const result of results.filter(isCharted)) {
    const comparison = result.comparisons.find(({ against }) => against === chart?.[0])
    if (comparison !== undefined) chartRows.push({ group: chart![1], label: labelOf(result), comparison })
  }
}
if (values.only === undefined)
  writeFileSync(new URL('docs/core/performance.svg', rootDirectory), comparisonChart(chartRows))

function measure(name: string, options: string): Pick<BenchReport, 'machine' | 'results'> {
  const file = join(directory, `${name}.json`)
  if (!existsSync(file)) {
    const args = [
      launcherFile,
      'bench',
      '--json',
      '--html',
      join(directory, `${name}.html`),
      '--workloads',
      ...options.split(' ')
    ]
    const { status, stdout } = spawnSync(process.execPath, args, {
      stdio: ['ignore', 'pipe', 'inherit'],
      maxBuffer: 2 ** 26
    })
    if (status !== 0) process.exit(status ?? 1)
    writeFileSync(file, stdout)
  }
  const { machine, results } = JSON.parse(readFileSync(file, 'utf8')) as BenchReport
  return { machine, results: results.map(withoutBaselines) }
}
