// `stretto import`: writes keys and values from JSON lines, records from a table, or the keys of an etcd cluster.

import { open } from 'node:fs/promises'
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { parseDuration } from '../../lib/base/text/duration-text.ts'
import { EntryImport, type ImportedEntry } from '../../lib/import/entry-import.ts'
import type { RowTerms } from '../../lib/import/rows/read-rows.ts'
import { warnOfUnsortableTimes } from '../../lib/import/unsortable-times.ts'
import { readEntryLines } from '../support/import-export/entry-lines.ts'
import { checkImport } from '../support/import-export/import-dry-run.ts'
import { readTable } from '../support/import-export/import-table.ts'
import { addRowOptions, type RowOptions, tableOptionsOf } from '../support/import-export/row-options.ts'
import { withSuggestedOptions } from '../support/import-export/suggested-options.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from '../support/options/client-options.ts'
import { outputOf, printJson, printLine, printWarning } from '../support/output/print.ts'
import { CommandError, errorLine, exitCode, exitCodeOf, withAdvice } from '../support/process/exit-code.ts'
import { interruption } from '../support/process/process-end.ts'

interface ImportOptions extends ClientOptions, RowOptions {
  readonly dryRun?: boolean
  readonly fromLine?: string
  readonly ifAbsent?: boolean
  readonly allJobs?: boolean
  readonly fromEtcd?: string
  readonly follow?: boolean
}

/** An import is not in a hurry: it outlasts a failover, and a cluster that is busy. */
const batchTimeout = '1m'

export function importKeys(command: Command): void {
  command.argument('[file]', "a file with JSON lines, a JSON array or CSV, or '-' for standard input", '-')
  addRowOptions(command)
  command
    .option('--dry-run', 'check the whole file and show its first records, without a cluster')
    .option('--from-line <n>', 'skip the lines before this one, to continue an import')
    .option('--if-absent', 'keep existing keys')
    .option('--all-jobs', 'also import jobs that this cluster may have completed (default: skip them)')
    .option('--from-etcd <endpoints>', 'copy the keys and leases of a running etcd cluster: host:port,...')
    .option('--follow', 'with --from-etcd: keep copying changes until Ctrl-C')
  addClientOptions(command, batchTimeout)
  command.addHelpText(
    'after',
    `
An import can be run again, or continued with the --from-line that it prints. It takes as long as it needs: --timeout limits the wait for each batch.

With --into, the file is a table. A cell of CSV is text unless --types says otherwise, and an empty cell is null.
The types are text, number, boolean, date, utc (a date without a zone that is in UTC), json, and the arrays of PostgreSQL text[] and number[].
With a question mark, as in bio:text?, an empty cell leaves the field out. Except with text?, so does "".
Without --types, the command suggests them.
Without --round, a number that would be rounded is refused, and a whole number is never rounded.
Local times without an offset can only be imported as text.
If the text of --null has a colon, put another before it, as in --null ':0000-00-00 00:00:00'.
--encoding takes the names that TextDecoder knows, so convert other encodings with iconv.
A row with a time such as 30d in the column (ttl) is deleted after this time.
The command reports each kind of change that it makes to cells, such as a time that loses its microseconds.

Without --into, each line has "key" and "value", or "keyBase64" and "valueBase64"; other fields are ignored with a warning.
A "value" that is an object or an array is stored as JSON.
With "ttl": "30s", the key is deleted after this time. Keys that have only a "leaseId", such as locks, are left out.
A job of a queue is imported whole, unless it exists or this cluster has completed it.
Lines that an index refuses are tried again at the end, so records can exchange unique values. The rest of them are listed.
A JSON array of such objects is read, too: each element counts as a line. So is the output of consul kv export, with its values in base64.
--from-etcd reads ETCDCTL_USER, ETCDCTL_PASSWORD, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY, as etcdctl does.`
  )
  command.action(runImport)
}

async function runImport(file: string, options: ImportOptions): Promise<void> {
  if (options.fromEtcd !== undefined) return runEtcdImport(file, options.fromEtcd, options)
  if (options.follow === true) throw new UsageError('--follow requires --from-etcd')
  await withSuggestedOptions(suggest => importFile(file, options, suggest))
}

async function importFile(file: string, options: ImportOptions, suggest: RowTerms['suggest']): Promise<void> {
  const fromLine = parseWholeNumber('--from-line', options.fromLine, 1) ?? 1
  const table = tableOptionsOf(options)
  const handle = file === '-' ? null : await open(file)
  const size = (await handle?.stat())?.size || null
  const input = handle?.createReadStream() ?? process.stdin
  const name = file === '-' ? 'standard input' : file
  const interrupted = interruption()
  const read = (refuse: (fault: string) => void): AsyncIterable<readonly ImportedEntry[]> =>
    table === null
      ? readEntryLines(input, name, fromLine, interrupted)
      : readTable(input, size, interrupted, { ...table, name, fromLine, refuse, suggest })
  if (options.dryRun === true) return checkImport(read, interrupted, options)
  await useClient(options, async db => {
    const entries = new EntryImport(db, {
      fromLine,
      ifAbsent: options.ifAbsent === true,
      allJobs: options.allJobs === true,
      timeoutMs: parseDuration(options.timeout),
      errorAtLine: (error, line) => new CommandError(exitCodeOf(error), `line ${line}: ${errorLine(error)}`)
    })
    try {
      const batches = read(fault => {
        throw new UsageError(fault)
      })
      await entries.run(warnOfUnsortableTimes(db, batches, printWarning), interrupted)
    } catch (error) {
      const next = entries.nextLine
      if (next !== fromLine)
        throw withAdvice(error, `all lines before ${next} are imported: continue with --from-line ${next}`)
      throw entries.hasWritten ? withAdvice(error, 'some lines are imported: run the import again to continue') : error
    }
    report(entries, options)
  })
}

/** @throws CommandError if entries are left out that the user has to decide on */
function report({ leased, counts, refused }: EntryImport, options: ImportOptions): void {
  if (leased > 0) {
    const keys = leased === 1 ? '1 key with a lease' : `${leased} keys with a lease`
    process.stderr.write(`left out ${keys}, whose remaining time is not in the file: to import such a key, add "ttl"\n`)
  }
  const { imported, kept, completedJobs, unclearJobs } = counts
  if (completedJobs > 0) process.stderr.write(`left out ${completedJobs} jobs that this cluster has completed\n`)
  if (outputOf(options) === 'json') printJson({ imported, kept })
  else printLine(`${imported} keys imported${kept === 0 ? '' : `, ${kept} existing keys kept`}`)
  for (const { line, refusal } of refused) printWarning(`line ${line}: ${refusal}`)
  const why = 'since the history cannot tell whether this cluster has completed them'
  const lines = refused.length === 1 ? '1 line is' : `${refused.length} lines are`
  const leftOut = [
    refused.length > 0 && `${lines} left out because of an index: remove the cause and import again`,
    unclearJobs > 0 && `${unclearJobs} jobs are left out, ${why}: add --all-jobs`
  ].filter(Boolean)
  if (leftOut.length > 0) throw new CommandError(exitCode.failed, leftOut.join('; '))
}

async function runEtcdImport(file: string, endpoints: string, options: ImportOptions): Promise<void> {
  if (file !== '-' || options.fromLine !== undefined || options.ifAbsent === true)
    throw new UsageError('--from-etcd cannot be combined with a file, --from-line and --if-absent')
  if (options.dryRun === true || tableOptionsOf(options) !== null)
    throw new UsageError('--from-etcd cannot be combined with --into and --dry-run')
  const { importFromEtcd } = await import('../support/import-export/import-etcd.ts')
  const { follow = false } = options
  await useClient(options, db => importFromEtcd(db, { endpoints, follow, output: outputOf(options) }))
}
