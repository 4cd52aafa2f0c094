// Formats the table of the scoreboard. Its columns have fixed widths, because each scenario is printed when it ends.
import { medianOf } from '../../../bench/runner/spread.ts'
import { meanOf } from './compare.ts'
import { shortened } from './record.ts'
import type { ScoredRow } from './score.ts'

const widths = [44, 22, 22, 7, 16]

export const tableHeading = [
  'Time is virtual and CPU costs are assumed, so no figure is a measured speed.',
  lineOf(['', 'median (range)', 'recorded', 'ideal', 'mean'])
].join('\n')

export function formatScoredRow({ figure, results, recorded, ideal, verdict }: ScoredRow): string {
  const earlier = recorded?.results ?? []
  const means = [earlier, results].filter(values => values.length > 0).map(values => shortened(meanOf(values)))
  return lineOf([
    `  ${figure}`,
    formatSpread(results),
    formatSpread(earlier),
    ideal === undefined ? '' : String(shortened(ideal)),
    [...new Set(means)].join(' -> '),
    verdict === 'same' ? '' : verdict.toUpperCase()
  ])
}

function formatSpread(values: readonly number[]): string {
  if (values.length === 0) return ''
  const [min, max] = [Math.min(...values), Math.max(...values)]
  return min === max ? String(min) : `${shortened(medianOf(values))} (${min}-${max})`
}

function lineOf(cells: readonly string[]): string {
  return cells
    .map((cell, at) => cell.padEnd(widths[at] ?? 0))
    .join(' ')
    .trimEnd()
}
