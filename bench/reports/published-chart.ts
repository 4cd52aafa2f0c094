// Draws the README's chart from the tables of the performance page, so the two agree whichever tables were measured.
import { assert } from '../../lib/base/assert.ts'
import type { Conclusion } from '../runner/result.ts'
import { type ChartRow, comparisonChart } from './comparison-chart.ts'
import { undecidedMark } from './markdown.ts'
import { placeOf } from './published-tables.ts'

/** The heading for each peer, by the start of its column's name. */
const headings = {
  'To etcd': 'Beside three members of etcd',
  'To PostgreSQL': 'Beside PostgreSQL with two synchronous standbys',
  'To redis': 'Beside a single Redis that syncs each write'
}

type Bar = readonly [peer: keyof typeof headings, table: string, row: string]

/** A reader takes in only a few bars. They include the losses of a lone caller, and the wins of many callers. */
const bars: readonly Bar[] = [
  ['To etcd', 'lone', 'put, 1 caller'],
  ['To etcd', 'calls', 'put, 1,000 callers'],
  ['To etcd', 'lone', 'get, 1 caller'],
  ['To etcd', 'calls', 'get, 1,000 callers'],
  ['To PostgreSQL', 'quiet', 'get, 30 calls a second'],
  ['To PostgreSQL', 'contention', 'transact, one record, 1 caller'],
  ['To PostgreSQL', 'contention', 'transact, one record, 256 callers'],
  ['To redis', 'calls', 'put, 1,000 callers']
]

export function publishedChart(page: string): string {
  return comparisonChart(bars.map(bar => chartRowOf(page, bar)))
}

function chartRowOf(page: string, [peer, table, label]: Bar): ChartRow {
  const [head = [], ...rows] = (placeOf(table).exec(page)?.[0].match(/^\|.*/gm) ?? []).map(cellsOf)
  const cell = rows.find(([title]) => title === label)?.[head.findIndex(name => name.startsWith(peer))] ?? ''
  const words = cell.replaceAll(',', '').replace(undecidedMark, 'undecided')
  const found = /^(\S+) \((\S+)–(\S+)\) ?(equal|undecided)?/.exec(words)
  assert(found !== null, 'the performance page has a ratio for each bar', { peer, table, label })
  const ratio = { median: Number(found[1]), min: Number(found[2]), max: Number(found[3]) }
  const mark = found[4] as Conclusion | undefined
  return { group: headings[peer], label, ratio, conclusion: mark ?? (ratio.median > 1 ? 'better' : 'worse') }
}

function cellsOf(line: string): string[] {
  return line
    .split('|')
    .slice(1)
    .map(cell => cell.trim())
}
