// `stretto inspect DIR`: shows the content of a stopped node's data directory and checks all of it for corruption.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { formatSize } from '../../lib/base/text/size-text.ts'
import type { Inspection } from '../../lib/offline/inspect.ts'
import { addOutputOption, type OfflineOptions, runOffline } from '../support/options/offline-options.ts'
import { formatText, outputOf, printJson, printLine, printTable } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

type InspectOptions = OfflineOptions & { readonly entries?: boolean }

export function inspect(command: Command): void {
  command.argument('<directory>', 'data directory of a stopped node')
  command.argument('[indexes]', 'with --entries: FROM or FROM..TO, both inclusive (default: the whole log)')
  command.option('--entries', 'print a line for each log entry, without values; keys can be secret')
  addOutputOption(command)
  command.addHelpText(
    'after',
    `
Reads and checks all data and changes nothing. Exit code 0: no corruption; 1: corruption found.`
  )
  command.action(runInspect)
}

async function runInspect(directory: string, indexes: string | undefined, options: InspectOptions): Promise<void> {
  if (options.entries) {
    const { printLog } = await import('../support/output/print-log.ts')
    return runOffline(() => printLog(directory, indexes, outputOf(options)))
  }
  if (indexes !== undefined) throw new UsageError(`too many arguments: '${indexes}' requires --entries`)
  const { inspectDirectory } = await import('../../lib/offline/inspect.ts')
  const inspection = await runOffline(() => inspectDirectory(directory))
  if (outputOf(options) === 'json') printJson(inspection)
  else await printInspection(inspection)
  if (!inspection.sound) {
    const { length } = inspection.findings
    throw new CommandError(exitCode.failed, `${length} finding${length === 1 ? '' : 's'} in ${directory}`)
  }
}

async function printInspection(inspection: Inspection): Promise<void> {
  await printTable(['part', 'content'], rowsOf(inspection))
  for (const { id, address, role, incarnation } of inspection.members) {
    printLine(formatText(`member ${id} at ${address}, ${role}, incarnation ${incarnation}`))
  }
  for (const note of inspection.notes) printLine(formatText(`note: ${note}`))
  for (const finding of inspection.findings) printLine(formatText(`finding: ${finding}`))
  printLine(conclusionOf(inspection))
}

function conclusionOf({ sound, needsRepair, directory }: Inspection): string {
  if (sound) return 'no corruption found'
  return needsRepair
    ? `corruption found: run stretto repair ${directory}`
    : 'corruption found: the running node repairs it'
}

function rowsOf({ id, incarnation, clusterId, boot, term, vote, mark, base, log, state, trusted }: Inspection) {
  const rows: [string, string][] = [
    ['node', id === null ? 'unknown' : `${id}, incarnation ${incarnation}, boot ${boot}`],
    ['cluster', clusterId ?? 'none'],
    ['vote', term === null ? 'unknown' : `term ${term}, ${vote === null ? 'no vote' : `voted for ${vote}`}`],
    ['acknowledged', mark === null ? 'unknown' : `${mark.index}@${mark.term}`]
  ]
  if (base !== null) {
    const version = `machine version ${base.machineVersion}`
    rows.push(['base', `${base.index}@${base.term}, state ${base.state}, ${version}`])
  }
  if (log !== null) {
    const range = log.blocks === 0 ? 'empty' : `${log.firstIndex} to ${log.lastIndex}@${log.lastTerm}`
    rows.push(['log', `${range}, ${log.blocks} blocks, ${formatSize(log.bytes)}`])
  }
  if (state !== null) {
    const applied = state.appliedIndex === null ? 'unknown' : `${state.appliedIndex}@${state.appliedTerm}`
    const sessions = `${state.sessions} sessions, ${formatSize(state.bytes)}`
    rows.push(['state', `${state.folder}, applied ${applied}, revision ${state.revision}, ${sessions}`])
    const kinds = Object.entries(state.rows).map(([kind, count]) => `${count} ${kind}`)
    if (kinds.length > 0) rows.push(['rows', kinds.join(', ')])
  }
  rows.push(['trusted', trusted ? 'yes' : 'no'])
  return rows
}
