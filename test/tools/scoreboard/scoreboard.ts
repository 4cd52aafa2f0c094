// The command of the scoreboard: it scores the chosen scenarios, prints their rows, and updates the record.
import { readFileSync, writeFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { parseOptions, type ScoreboardOptions, usage } from './options.ts'
import { formatRecord, parseRecord, type RecordedRow } from './record.ts'
import { formatScoredRow, tableHeading } from './report.ts'
import type { Scenarios } from './scenario.ts'
import { recordAfter, type ScoredRow, score } from './score.ts'

interface ScoreboardParts {
  readonly scenarios: Scenarios
  readonly recordFile: string | URL
  readonly print: (line: string) => void
}

/**
 * Resolves with whether all rows have passed.
 * @throws Error if the arguments or the record are invalid
 */
export async function runScoreboard(args: string[], parts: ScoreboardParts): Promise<boolean> {
  const { scenarios, recordFile, print } = parts
  const options = parseOptions(args, Object.keys(scenarios))
  if (options.action === 'help' || options.action === 'list') {
    print(options.action === 'help' ? usage : options.names.join('\n'))
    return true
  }
  let record = parseRecord(readFileSync(recordFile, 'utf8')).filter(({ scenario }) => scenario in scenarios)
  const [scored, failures]: [ScoredRow[], string[]] = [[], []]
  print(tableHeading)
  for (const name of options.names) {
    const rows = await scoreAndPrint(name, record, options, parts)
    if (rows === null) {
      failures.push(`${name}: the scenario has failed`)
      continue
    }
    scored.push(...rows)
    for (const row of rows) if (fails(row, options)) failures.push(`${name}: "${row.figure}" is ${row.verdict}`)
    if (options.action !== 'record') continue
    record = [...record.filter(({ scenario }) => scenario !== name), ...recordAfter(name, rows, options.reason)]
  }
  // The gains of a change that is then given up would let the unchanged code fail.
  if (options.action === 'record' && failures.length === 0) writeFileSync(recordFile, formatRecord(record))
  print(['', ...failures, ...summaryOf(scored, options)].join('\n'))
  return failures.length === 0
}

/** Returns null if the scenario has thrown. The other scenarios still run, because their rows may show the cause. */
async function scoreAndPrint(
  name: string,
  record: readonly RecordedRow[],
  options: ScoreboardOptions,
  { scenarios, print }: ScoreboardParts
): Promise<ScoredRow[] | null> {
  const before = process.cpuUsage()
  try {
    const recorded = record.filter(({ scenario }) => scenario === name)
    const rows = await score(scenarios[name]!, recorded, options)
    print(
      `${name} (${rows[0]!.results.length} seed${rows[0]!.results.length === 1 ? '' : 's'}, ${cpuTimeSince(before)})`
    )
    for (const row of rows) print(formatScoredRow(row))
    return rows
  } catch (error) {
    print(`${name}: ${inspect(error)}`)
    return null
  }
}

function fails({ verdict }: ScoredRow, { action, reason }: ScoreboardOptions): boolean {
  if (verdict === 'worse') return reason === ''
  return action === 'check' && (verdict === 'unrecorded' || verdict === 'obsolete')
}

function summaryOf(rows: readonly ScoredRow[], { action, reason }: ScoreboardOptions): string[] {
  const count = (verdict: ScoredRow['verdict']): number => rows.filter(row => row.verdict === verdict).length
  const lines = [`${rows.length} rows in ${cpuTimeSince()}: ${count('worse')} worse, ${count('better')} better.`]
  if (count('worse') > 0 && reason === '') lines.push('To accept the worse rows, use --record --reason TEXT.')
  else if (action === 'check' && count('same') < rows.length) lines.push('To update the record, use --record.')
  return lines
}

function cpuTimeSince(before?: NodeJS.CpuUsage): string {
  const { user, system } = process.cpuUsage(before)
  return `${((user + system) / 1e6).toFixed(1)} CPU seconds`
}
