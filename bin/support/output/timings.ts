// `--explain`: prints the time that a request spent in each stage, on standard error.
import type { Command } from 'commander'
import type { Timings } from '../../../lib/client/core/timings.ts'
import { readStages, type Stage, writeStages } from '../../../lib/protocol/timings.ts'
import { type Output, tableText } from './print.ts'

export interface ExplainOptions {
  readonly explain?: boolean
}

export function addExplainOption(command: Command): void {
  command.option('--explain', 'print the time spent in each stage to standard error')
}

/** Prints nothing without timings. */
export async function printTimings(timings: Timings | null | undefined, output: Output): Promise<void> {
  if (!timings) return
  const rounded = Object.entries(timings).map(([name, ms]) => [name, Math.round(ms * 1_000) / 1_000] as const)
  if (output === 'json') {
    process.stderr.write(`${JSON.stringify({ timings: Object.fromEntries(rounded) })}\n`)
    return
  }
  const known = new Map<string, number>(rounded)
  const stages: readonly Stage[] = timings.query === undefined ? writeStages : readStages
  const rows = ['client', 'wire', ...stages, 'total'].flatMap(name => {
    const ms = known.get(name)
    return ms === undefined ? [] : [[name, ms.toFixed(3)]]
  })
  process.stderr.write(`${await tableText(['stage', 'ms'], rows)}\n`)
}
