// The report as one HTML file that fetches nothing: the comparison, the summary, the plots, and then all results.
import { conclusionOf, type Result } from '../runner/result.ts'
import { workloads } from '../workloads/table.ts'
import { comparisonChart, escapeMarkup } from './comparison-chart.ts'
import { plotsOf } from './plots.ts'
import { type BenchReport, groupsOf, withoutBaselines } from './report.ts'
import { conditionText, figureTexts, findingsOf, introductionOf, skippedText, systemText } from './sentences.ts'
import { summaryOf } from './summary.ts'
import { readUPlotFile } from './uplot-files.ts'

export function htmlReport(report: BenchReport, takenAt: string, hasDetails: boolean): string {
  const results = hasDetails ? report.results : report.results.map(withoutBaselines)
  const valid = results.filter(({ systems }) => systems.every(({ errors }) => errors === 0))
  const compared = valid.flatMap(({ workload, title, comparisons }) =>
    comparisons.map(comparison => ({
      group: `${workload}, beside ${comparison.against}`,
      label: title,
      ratio: comparison.ratio,
      conclusion: conclusionOf(comparison)
    }))
  )
  const answers = summaryOf(report).map(([question, sentences]) => element('dt', question) + elements('dd', sentences))
  const systems = results.flatMap(result => result.systems.map(systemText))
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
${element('title', `stretto benchmark, ${takenAt}`)}
<style>${readUPlotFile('uPlot.min.css')}${style}</style></head>
<body><h1>stretto benchmark</h1>
${compared.length === 0 ? '<p>This run has measured no other system. Add --peer or --control for a comparison.</p>' : comparisonChart(compared)}
<dl>${answers.join('\n')}</dl>
<div id="plots"></div>
<h2>All results</h2>
${groupsOf(results, ({ workload }) => workload)
  .map(([name, rows]) => sectionOf(name, rows))
  .join('\n')}
${elements('p', report.skipped.map(skippedText))}
<h2>How it was measured</h2>
${elements('p', [`The run ended at ${takenAt}.`, ...introductionOf(report), ...new Set(systems)])}
<script>${readUPlotFile('uPlot.iife.min.js')}</script>
<script>const plots = ${JSON.stringify(plotsOf(valid)).replaceAll('<', '\\u003c')}\n${script}</script>
</body></html>
`
}

function sectionOf(workload: string, results: readonly Result[]): string {
  const rows = results.flatMap(result => [
    `<th colspan="9">${escapeMarkup(result.title)} ${element('small', conditionText(result))}</th>`,
    ...result.systems.map(system => elements('td', [system.name, ...figureTexts(result, system)])),
    ...findingsOf(result).map(text => `<td colspan="9">${element('em', text)}</td>`)
  ])
  return `${element('h3', `${workload}: ${workloads[workload]!.summary}`)}<table>${rows.map(row => `<tr>${row}</tr>`).join('\n')}</table>`
}

function element(name: string, text: string): string {
  return `<${name}>${escapeMarkup(text)}</${name}>`
}

function elements(name: string, texts: readonly string[]): string {
  return texts.map(text => element(name, text)).join('')
}

const style = `
body { font: 15px/1.5 system-ui, sans-serif; max-width: 70rem; margin: 1.5rem auto; padding: 0 1rem; color: #1d1f24 }
svg { max-width: 100%; height: auto }
dt { font-weight: 600; margin-top: .8rem } dd { margin-left: 1rem }
#plots { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(30rem, 100%), 1fr)); gap: 2rem; margin-top: 2rem }
#plots > div { min-width: 0 } .u-title { font-size: 15px }
table { border-collapse: collapse; font-variant-numeric: tabular-nums }
td, th { padding: .1rem 1.5rem .1rem 0; text-align: left }
th { padding-top: .5rem; border-bottom: 1px solid #ddd } small { font-weight: 400; color: #555 }`

const script = `
const colours = ['#2b7bba', '#d9730d', '#2e9e6b', '#a156b4', '#c43d4b', '#7a6a2f', '#555']
const systems = [...new Set(plots.flatMap(({ lines }) => lines.map(({ system }) => system)))]
const scaleOf = ({ isLogarithmic }) => ({ time: false, distr: isLogarithmic ? 3 : 1 })
const axisOf = ({ label, names }) => ({ label, size: 55, ...(names && { splits: [...names.keys()], values: () => names }) })
const boxes = plots.map(() => document.getElementById('plots').appendChild(document.createElement('div')))
for (const [at, { title, x, y, lines }] of plots.entries()) {
  const sorted = lines.map(({ points }) => points.toSorted((a, b) => a[0] - b[0]))
  const data = uPlot.join(sorted.map(points => [points.map(point => point[0]), points.map(point => point[1])]))
  const series = lines.map(({ system, label, isDashed, points }) => ({
    label, stroke: colours[systems.indexOf(system) % colours.length], width: 2, dash: isDashed ? [6, 4] : [],
    spanGaps: true, points: { show: points.length < 10 }
  }))
  const fromZero = y.isLogarithmic ? {} : { range: (_, least, most) => [0, 1.05 * most] }
  new uPlot({
    title, width: boxes[at].clientWidth, height: 320, series: [{}, ...series], legend: { live: false },
    scales: { x: scaleOf(x), y: { ...scaleOf(y), ...fromZero } }, axes: [{ ...axisOf(x), size: 30 }, axisOf(y)]
  }, data, boxes[at])
}`
