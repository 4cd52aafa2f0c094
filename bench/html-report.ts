// Formats the report as one self-contained HTML file: tables, throughput and latency by number of
// callers, latency spectra.
import { scenarioSections } from './html-scenarios.ts'
import {
  type BenchReport,
  type BenchRun,
  floorText,
  machineText,
  noConsensusText,
  ratioColumns,
  rowOfRatio,
  rowOfRun,
  runColumns
} from './report.ts'
import { readUPlotFile } from './uplot-files.ts'
import { isScenario } from './workloads.ts'

/** A plot with common x values and one line for each name. */
interface Plot {
  readonly title: string
  readonly x: string
  readonly y: string
  readonly logarithmicY: boolean
  readonly names: readonly string[]
  /** The x values, then one list for each name; null for a missing value. */
  readonly data: readonly (readonly (number | null)[])[]
}

export function reportPage(report: BenchReport, takenAt: string): string {
  const { machine, runs, ratios, ceiling, floor } = report
  const plots = plotsOf(runs)
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>stretto benchmark, ${escaped(takenAt)}</title>
<style>${readUPlotFile('uPlot.min.css')}${style}</style></head>
<body><h1>stretto benchmark</h1><p>${escaped(takenAt)}. ${escaped(machineText(machine))}</p>
<div id="plots"></div>
<p>${escaped(noConsensusText(ceiling))}</p>
<p>${escaped(floorText(floor))}</p>
${scenarioSections(runs)}
<h2>All runs</h2>
${table(runColumns, [...runs, ...(ceiling?.runs ?? [])].map(rowOfRun))}
${ratios.length === 0 ? '' : `<h2>Against others</h2>\n${table(ratioColumns, ratios.map(rowOfRatio))}`}
<script>${readUPlotFile('uPlot.iife.min.js')}</script>
<script>const plots = ${asScript(plots)}\n${script}</script>
</body></html>
`
}

function table(columns: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  const head = columns.map(column => `<th>${escaped(column)}</th>`).join('')
  const body = rows.map(row => `<tr>${row.map(cell => `<td>${escaped(String(cell))}</td>`).join('')}</tr>`)
  return `<table><thead><tr>${head}</tr></thead><tbody>${body.join('\n')}</tbody></table>`
}

/** Plots of plain workloads. Scenarios have a section of their own, because `in flight` differs in meaning there. */
function plotsOf(all: readonly BenchRun[]): Plot[] {
  const runs = all.filter(({ workload }) => !isScenario(workload))
  if (runs.length === 0) return []
  const closed = runs.filter(run => run.offeredPerSecond === null)
  const series = grouped(closed)
  const depths = [...new Set(closed.map(run => run.inFlight))].toSorted((a, b) => a - b)
  const over = (value: (run: BenchRun) => number): (number | null)[][] =>
    [...series.values()].map(list =>
      depths.map(depth => {
        const run = list.find(each => each.inFlight === depth)
        return run === undefined ? null : value(run)
      })
    )
  const names = [...series.keys()]
  const x = 'in flight'
  // Some load generators report fewer percentiles than others.
  const shares = [...new Set(runs.flatMap(({ spectrum }) => spectrum.map(([share]) => share)))].toSorted(
    (a, b) => a - b
  )
  const spectrumOf = ({ spectrum }: BenchRun): (number | null)[] =>
    shares.map(share => spectrum.find(([each]) => each === share)?.[1] ?? null)
  return [
    {
      title: 'Throughput',
      x,
      y: 'operations a second',
      logarithmicY: true,
      names,
      data: [depths, ...over(run => run.opsPerSecond)]
    },
    {
      title: 'Latency, p99',
      x,
      y: 'milliseconds',
      logarithmicY: true,
      names,
      data: [depths, ...over(run => run.p99Ms)]
    },
    {
      title: 'Latency spectra',
      x: 'nines: 1 is 90 %, 2 is 99 %',
      y: 'milliseconds',
      logarithmicY: true,
      names: runs.map(runName),
      data: [shares.map(share => -Math.log10(1 - share / 100)), ...runs.map(spectrumOf)]
    }
  ]
}

function grouped(runs: readonly BenchRun[]): Map<string, BenchRun[]> {
  const groups = new Map<string, BenchRun[]>()
  for (const run of runs) groups.set(seriesName(run), [...(groups.get(seriesName(run)) ?? []), run])
  return groups
}

function seriesName({ system, workload, connections }: BenchRun): string {
  return `${system} ${workload}, ${connections} ${connections === 1 ? 'link' : 'links'}`
}

function runName(run: BenchRun): string {
  const pace = run.offeredPerSecond === null ? `${run.inFlight} in flight` : `${run.offeredPerSecond}/s`
  return `${seriesName(run)}, ${pace}`
}

/** Escapes JSON for a script element. */
function asScript(value: unknown): string {
  return JSON.stringify(value).replaceAll('<', '\\u003c')
}

function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
}

const style = `
:root { color-scheme: light dark; --ink: #1d1f24; --ground: #f6f5f1; --line: #dcd9d0 }
@media (prefers-color-scheme: dark) { :root { --ink: #e8e8e4; --ground: #14161a; --line: #2b2f37 } }
body { font: 14px/1.5 system-ui, sans-serif; margin: 1.5rem; color: var(--ink); background: var(--ground) }
#plots > div { min-width: 0 }
#plots { display: grid; grid-template-columns: repeat(auto-fit, minmax(36rem, 1fr)); gap: 1rem }
table { border-collapse: collapse; margin-top: 1rem; font-variant-numeric: tabular-nums }
td, th { padding: .2rem .7rem; border-bottom: 1px solid var(--line); text-align: right } td:first-child, th:first-child { text-align: left }
.u-legend { text-align: left; font-size: 12px }
h2 { font-size: 1.1rem; margin: 1.6rem 0 0 } section p { margin: .2rem 0 } section table { margin-top: .4rem }
.bar { width: 16rem } .bar i { display: block; height: .8rem; background: #2f7fb5 }`

const script = `
const ink = getComputedStyle(document.documentElement).getPropertyValue('--ink').trim()
const line = getComputedStyle(document.documentElement).getPropertyValue('--line').trim()
const axis = label => ({ label, stroke: ink, grid: { stroke: line }, ticks: { stroke: line } })
const boxes = plots.map(() => document.createElement('div'))
document.getElementById('plots').append(...boxes)
for (const [at, plot] of plots.entries()) {
  const box = boxes[at]
  const series = plot.names.map((label, at) => ({ label, stroke: 'hsl(' + (at * 137) % 360 + ' 60% 50%)', width: 2, spanGaps: true }))
  const scales = { x: { time: false, distr: plot.x === 'in flight' ? 3 : 1 }, y: { distr: plot.logarithmicY ? 3 : 1 } }
  new uPlot({ title: plot.title, width: Math.max(500, box.clientWidth), height: 360, scales, series: [{ label: plot.x }, ...series],
    axes: [axis(plot.x), axis(plot.y)] }, plot.data, box)
}`
