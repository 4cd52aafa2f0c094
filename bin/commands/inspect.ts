// `stretto inspect DIR`: shows the content of a stopped node's data directory and checks all of it for corruption.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { formatSize } from '../../lib/base/text/size-text.ts'
import type { Inspection } from '../../lib/offline/inspect.ts'
import { unknownLogId } from '../../lib/raft/types.ts'
import { addOutputOption, type OfflineOptions, runOffline } from '../support/options/offline-options.ts'
import { counted, formatText, outputOf, printJson, printLine, printTable } from '../support/output/print.ts'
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
  if (!inspection.sound)
    throw new CommandError(exitCode.failed, `${counted(inspection.findings.length, 'finding')} in ${directory}`)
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
    ['node', id === null ? 'unknown' : `${id}, incarnation ${incarnation}, started ${counted(boot!, 'time')}`],
    ['cluster', clusterId ?? 'none'],
    ['vote', term === null ? 'unknown' : `term ${term}, ${vote === null ? 'no vote' : `voted for ${vote}`}`],
    ['acknowledged', mark === null || mark.index === unknownLogId.index ? 'unknown' : upTo(mark.index, mark.term)]
  ]
  if (base !== null) {
    const version = base.index === 0 ? '' : `, at machine version ${base.machineVersion}`
    rows.push(['compacted', upTo(base.index, base.term) + version])
  }
  if (log !== null) {
    const range = log.blocks === 0 ? 'empty' : `from index ${log.firstIndex} ${upTo(log.lastIndex, log.lastTerm)}`
    rows.push(['log', `${range}, ${formatSize(log.bytes)} in ${counted(log.blocks, 'block')}`])
  }
  if (state !== null) {
    const sessions = counted(state.sessions, 'client session')
    rows.push(['applied', state.appliedIndex === null ? 'unknown' : upTo(state.appliedIndex, state.appliedTerm!)])
    rows.push(['state', `${formatSize(state.bytes)} in ${state.folder}/, revision ${state.revision}, ${sessions}`])
    if (Object.keys(state.rows).length > 0) rows.push(['data', dataText(state)])
  }
  rows.push(['trusted', trusted ? 'yes: the log has every acknowledged entry' : 'no: the log may be incomplete'])
  return rows
}

/** The number of the other rows says nothing about a user's data: all indexes, for example, share one row. */
function dataText({ kind, rows }: NonNullable<Inspection['state']>): string {
  const { entries = 0, leases = 0, ...others } = rows
  const internal = Object.values(others).reduce((sum, count) => sum + count, 0)
  const own = kind === 'key-value' ? `${counted(entries, 'key')}, ${counted(leases, 'lease')}` : counted(entries, 'row')
  return `${own}, and ${counted(internal, 'internal row')} for history and bookkeeping`
}

function upTo(index: number, term: number): string {
  return index === 0 ? 'nothing' : `up to index ${index} (term ${term})`
}
