// `npm run bench:publish [-- DIRECTORY]`: measures the main tables of the performance page and the chart of the README.
//
// The directory keeps the JSON and the HTML of each run. A run whose JSON is there is not repeated, so the command can
// continue after an interruption. `--only NAME,...` measures only these tables, in this order.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { launcherFile, rootDirectory } from '../../bin/launcher.ts'
import { assert } from '../../lib/base/assert.ts'
import { comparedBy } from '../runner/result.ts'
import { isTuningVariable } from '../systems/stretto-cluster.ts'
import { markdownReport } from './markdown.ts'
import { publishedChart } from './published-chart.ts'
import { type PublishedRun, placeOf, publishedTables } from './published-tables.ts'
import type { BenchReport } from './report.ts'

const { values, positionals } = parseArgs({ options: { only: { type: 'string' } }, allowPositionals: true })
const names = Object.keys(publishedTables)
const chosen = values.only?.split(',') ?? names
if (!chosen.every(name => names.includes(name))) {
  console.error(`invalid --only '${values.only}': use ${names.join(', ')}`)
  process.exit(2)
}
const directory = positionals[0] ?? mkdtempSync(join(tmpdir(), 'stretto-publish-'))
mkdirSync(directory, { recursive: true })
console.error(`The reports are kept in ${directory}.`)
const page = new URL('docs/core/performance.md', rootDirectory)
for (const name of chosen) {
  const { runs, secondMetric, omitted } = publishedTables[name]!
  const reports = runs.map((run, at) => measure(`${name}-${at + 1}`, run))
  const results = reports.flatMap(report => report.results).filter(({ title }) => !omitted?.test(title))
  const rows = [...results, ...(secondMetric ? results.map(result => comparedBy(result, secondMetric)) : [])]
  const before = readFileSync(page, 'utf8')
  assert(placeOf(name).test(before), `the performance page has a place for ${name}`)
  const text = before.replace(placeOf(name), () => markdownReport(reports[0]!.machine, rows))
  writeFileSync(page, text)
  writeFileSync(new URL('docs/core/performance.svg', rootDirectory), publishedChart(text))
}

function measure(name: string, { options, label, env }: PublishedRun): Pick<BenchReport, 'machine' | 'results'> {
  const file = join(directory, `${name}.json`)
  if (!existsSync(file)) {
    const args = [
      launcherFile,
      'bench',
      '--json',
      '--no-baselines',
      '--html',
      join(directory, `${name}.html`),
      '--workloads',
      ...options.split(' ')
    ]
    const untuned = Object.entries(process.env).filter(([variable]) => !isTuningVariable(variable))
    const { status, stdout } = spawnSync(process.execPath, args, {
      stdio: ['ignore', 'pipe', 'inherit'],
      env: { ...Object.fromEntries(untuned), ...env },
      maxBuffer: 2 ** 26
    })
    if (status !== 0) process.exit(status ?? 1)
    writeFileSync(file, stdout)
  }
  const { machine, results } = JSON.parse(readFileSync(file, 'utf8')) as BenchReport
  return {
    machine,
    results: results.map(result => ({ ...result, title: [result.title, label].filter(Boolean).join(', ') }))
  }
}
