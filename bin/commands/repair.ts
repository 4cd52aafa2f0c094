// `stretto repair DIR`: repairs the data directory of a stopped node from its intact parts.
import type { Command } from 'commander'
import { addOutputOption, type OfflineOptions, runOffline } from '../support/options/offline-options.ts'
import { formatText, outputOf, printJson, printLine } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

interface RepairOptions extends OfflineOptions {
  readonly dryRun?: boolean
}

export function repair(command: Command): void {
  command.argument('<directory>', 'data directory of a stopped node')
  command.option('--dry-run', 'print the repairs without applying them')
  addOutputOption(command)
  command.addHelpText(
    'after',
    `
Replaced files are kept in the subdirectory repaired-N. Exit code 0: the node can start with the directory;
1: the directory cannot be repaired, and the message says what to do.`
  )
  command.action(runRepair)
}

async function runRepair(directory: string, options: RepairOptions): Promise<void> {
  const { repairDirectory } = await import('../../lib/offline/repair.ts')
  const repaired = await runOffline(() => repairDirectory(directory, { dryRun: options.dryRun ?? false }))
  const { dryRun, mended, kept, notes, unmendable } = repaired
  if (outputOf(options) === 'json') printJson(repaired)
  else {
    for (const line of mended) printLine(formatText(dryRun ? `would repair: ${line}` : line))
    for (const line of notes) printLine(formatText(`note: ${line}`))
    if (kept !== null)
      printLine(formatText(`replaced files are kept in ${kept}: remove it when the node is ready again`))
    if (mended.length === 0 && unmendable.length === 0) printLine('nothing to repair')
  }
  if (unmendable.length > 0) throw new CommandError(exitCode.failed, unmendable.join('; '))
}
