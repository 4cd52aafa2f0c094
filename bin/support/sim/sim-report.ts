// Prints the result of `stretto sim`: totals, how often each fault occurred, and each violation
// with its replay command.

import { faultNames } from '../../../lib/sim/faults/schedule.ts'
import { formatCase } from '../../../lib/sim/shrink/case.ts'
import type { SimulateReport } from '../../../lib/sim/summary.ts'
import { formatText, type Output, printJson, printTable } from '../output/print.ts'

export async function printReport(report: SimulateReport, output: Output): Promise<void> {
  if (output === 'json') printJson(jsonOf(report))
  else await printTables(report)
  const say = (text: string): void => void (output === 'json' ? process.stderr : process.stdout).write(`${text}\n`)
  if (report.neverFired.length > 0) say(`Faults that never occurred: ${report.neverFired.join(', ')}.`)
  for (const { seed, invariant, message, replay, case: smallest } of report.violations) {
    say(`\nseed ${seed} violated ${formatText(invariant)}: ${shownLines(message)}\n  replay: ${replay}`)
    if (smallest === undefined) continue
    const what = 'the smallest case found that still fails; save it as FILE and run: npx stretto sim --schedule FILE'
    say(`${what}\n${formatCase(smallest).trimEnd()}`)
  }
}

function jsonOf(report: SimulateReport): object {
  const { seeds, virtualMs, events, operations, faults, neverFired, violations, digest } = report
  const told = violations.map(violation => {
    const { schedule: _, ...rest } = violation
    return rest
  })
  return { seeds, virtualMs, events, operations, faults, neverFired, violations: told, digest }
}

async function printTables({ faults, ...report }: SimulateReport): Promise<void> {
  const { seeds, virtualMs, events, operations, violations, digest } = report
  await printTable(
    ['seeds', 'virtual hours', 'events', 'operations checked', 'violations', 'digest'],
    [[counted(seeds), hours(virtualMs), counted(events), counted(operations), counted(violations.length), digest]]
  )
  const struck = faultNames.flatMap(name => (faults[name] === undefined ? [] : [[name, counted(faults[name])]]))
  if (struck.length > 0) await printTable(['fault', 'occurrences'], struck)
}

function hours(ms: number): string {
  return (ms / 3_600_000).toFixed(ms < 36_000_000 ? 3 : 1)
}

function counted(count: number): string {
  return count.toLocaleString('en')
}

function shownLines(text: string): string {
  return text.split('\n').map(formatText).join('\n  ')
}
