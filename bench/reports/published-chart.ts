// Draws the README's chart from the tables of the performance page, so the two agree whichever tables were measured.
import { assert } from '../../lib/base/assert.ts'
import type { Conclusion } from '../runner/result.ts'
import { type ChartRow, comparisonChart } from './comparison-chart.ts'
import { comparisonHeading } from './markdown.ts'
import { placeOf } from './published-tables.ts'

/** The heading for each peer, by its name in the tables. */
const headings = {
  etcd: 'Beside three members of etcd',
  PostgreSQL: 'Beside PostgreSQL with two synchronous standbys',
  redis: 'Beside a single Redis that syncs each write'
}

type Bar = readonly [peer: keyof typeof headings, table: string, row: string]

/** A reader takes in only a few bars. They include the losses of a lone caller, and the wins of many callers. */
const bars: readonly Bar[] = [
  ['etcd', 'lone', 'put, 1 caller'],
  ['etcd', 'calls', 'put, 1,000 callers on 16 connections'],
  ['etcd', 'lone', 'get, 1 caller'],
  ['etcd', 'calls', 'get, 1,000 callers on 16 connections'],
  ['PostgreSQL', 'quiet', 'get, 30 calls a second'],
  ['PostgreSQL', 'contention', 'transact, one record, 1 caller'],
  ['PostgreSQL', 'contention', 'transact, one record, 256 callers'],
  ['redis', 'calls', 'put, 1,000 callers on 16 connections']
]

export function publishedChart(page: string): string {
  return comparisonChart(bars.map(bar => chartRowOf(page, bar)))
}

function chartRowOf(page: string, [peer, table, label]: Bar): ChartRow {
  const [head = [], ...rows] = (placeOf(table).exec(page)?.[0].match(/^\|.*/gm) ?? []).map(cellsOf)
  const column = head.findIndex(name => name.startsWith(`${comparisonHeading} ${peer}`))
  const cell = rows.find(([title]) => title === label)?.[column] ?? ''
  const found = /^(?:(equal|undecided): )?(\S+)× (better|worse) \((\S+)–(\S+)\)$/.exec(cell)
  assert(found !== null, 'the performance page has a ratio for each bar', { peer, table, label })
  const [, doubt, factor, side, least, most] = found
  const ratioOf = (text = ''): number =>
    Number(text.replaceAll(',', '').replace('∞', 'Infinity')) ** (side === 'better' ? 1 : -1)
  const ends = [ratioOf(least), ratioOf(most)]
  const ratio = { median: ratioOf(factor), min: Math.min(...ends), max: Math.max(...ends) }
  return { group: headings[peer], label, ratio, conclusion: (doubt ?? side) as Conclusion }
}

function cellsOf(line: string): string[] {
  return line
    .split('|')
    .slice(1)
    .map(cell => cell.trim())
}
