// Draws the README's chart from the tables of the performance page, so the two agree whichever tables were measured.
import type { Conclusion } from '../runner/result.ts'
import { type ChartRow, comparisonChart } from './comparison-chart.ts'
import { undecidedMark } from './markdown.ts'
import { placeOf, publishedTables } from './published-tables.ts'

/** The heading for each peer, by the start of its column's name. */
const headings = {
  'To etcd': 'Beside etcd',
  'To PostgreSQL': 'Beside PostgreSQL with two synchronous standbys',
  'To redis': 'Beside a single Redis that syncs each write, with BullMQ for workers'
}

const omittedRows = [
  // This mostly measures that etcd counts the keys after a range.
  /^\| YCSB E/,
  // The chart shows the settings that stretto ships with.
  /tuned glibc/,
  // These repeat what neighbouring rows show.
  /steady callers|offered \d+ %|\d (B|KiB)\b|CPU time \S+ µs/
]

export function publishedChart(page: string): string {
  const tables = Object.keys(publishedTables).map(name => placeOf(name).exec(page)![0].match(/^\|.*/gm) ?? [])
  const rows = Object.entries(headings).flatMap(([peer, group]) =>
    tables.flatMap(([head = '', ...lines]) => {
      const column = cellsOf(head).findIndex(cell => cell.startsWith(peer))
      const shown = lines.filter(line => !omittedRows.some(pattern => pattern.test(line)))
      return shown.map(cellsOf).flatMap(cells => chartRowOf(group, cells, cells[column] ?? '') ?? [])
    })
  )
  return comparisonChart(rows)
}

function cellsOf(line: string): string[] {
  return line
    .split('|')
    .slice(1)
    .map(cell => cell.trim())
}

function chartRowOf(group: string, [title = '', figure = '']: readonly string[], cell: string): ChartRow | null {
  const words = cell.replaceAll(',', '').replace(undecidedMark, 'undecided')
  const found = /^(\S+) \((\S+)–(\S+)\) ?(equal|undecided)?/.exec(words)
  if (found === null) return null
  const ratio = { median: Number(found[1]), min: Number(found[2]), max: Number(found[3]) }
  const label = figure.startsWith('CPU time') ? `${title}, CPU time` : title
  const mark = found[4] as Conclusion | undefined
  return { group, label, ratio, conclusion: mark ?? (ratio.median > 1 ? 'better' : 'worse') }
}
