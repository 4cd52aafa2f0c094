// `stretto import`: writes keys from JSON lines, as `stretto export` and `stretto get -o json` print them.

import { open } from 'node:fs/promises'
import { addAbortSignal, type Readable } from 'node:stream'
import type { Command } from 'commander'
import { parseDuration } from '../lib/base/duration-text.ts'
import { parseJson } from '../lib/base/json.ts'
import { errorText, UsageError } from '../lib/base/usage-error.ts'
import { encodeText } from '../lib/client/encoding.ts'
import { EntryImport, type ImportedEntry } from '../lib/import/entry-import.ts'
import { warnOfUnsortableTimes } from '../lib/import/unsortable-times.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from './support/client-options.ts'
import { CommandError, errorLine, exitCode, exitCodeOf } from './support/exit-code.ts'
import { readJsonLines } from './support/json-lines.ts'
import { bytesOfBase64 } from './support/key-options.ts'
import { outputOf, printJson, printLine } from './support/print.ts'
import { interruption } from './support/process-end.ts'
import { ttlOf } from './support/txn-json.ts'

interface ImportOptions extends ClientOptions {
  readonly fromLine?: string
  readonly ifAbsent?: boolean
  readonly allJobs?: boolean
  readonly fromEtcd?: string
  readonly follow?: boolean
}

/** Limits of a batch. While one is written, the next one is read. */
const batchEntriesMax = 2_000
const batchBytesMax = 4_194_304
/** An import is not in a hurry: it outlasts a failover, and a cluster that is busy. */
const batchTimeout = '1m'

export function importKeys(command: Command): void {
  command
    .argument('[file]', "a file with one JSON object per line, or '-' for standard input", '-')
    .option('--from-line <n>', 'skip the lines before this one, to continue an import')
    .option('--if-absent', 'keep existing keys')
    .option('--all-jobs', 'also import jobs that this cluster may have completed (default: skip them)')
    .option('--from-etcd <endpoints>', 'copy the keys and leases of a running etcd cluster: host:port,...')
    .option('--follow', 'with --from-etcd: keep copying changes until Ctrl-C')
  addClientOptions(command, batchTimeout)
  command.addHelpText(
    'after',
    `
Each line has "key" and "value", or "keyBase64" and "valueBase64"; other fields are ignored. Importing a line twice is harmless.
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
  const fromLine = parseWholeNumber('--from-line', options.fromLine, 1) ?? 1
  const input = file === '-' ? process.stdin : (await open(file)).createReadStream()
  const name = file === '-' ? 'standard input' : file
  const interrupted = interruption()
  await useClient(options, async db => {
    const entries = new EntryImport(db, {
      fromLine,
      ifAbsent: options.ifAbsent === true,
      allJobs: options.allJobs === true,
      timeoutMs: parseDuration(options.timeout),
      errorAtLine: (error, line) => new CommandError(exitCodeOf(error), `line ${line}: ${errorLine(error)}`)
    })
    try {
      const batches = readBatches(input, name, fromLine, interrupted)
      const warn = (text: string): void => void process.stderr.write(`${text}\n`)
      await entries.run(warnOfUnsortableTimes(db, batches, warn), interrupted)
    } catch (error) {
      const next = entries.nextLine
      if (next === fromLine) throw error
      const resumed = `all lines before ${next} are imported: continue with --from-line ${next}`
      throw new CommandError(exitCodeOf(error), `${errorLine(error)}; ${resumed}`)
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
  for (const { line, refusal } of refused) process.stderr.write(`line ${line}: ${refusal}\n`)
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
  const { importFromEtcd } = await import('./support/import-etcd.ts')
  const { follow = false } = options
  await useClient(options, db => importFromEtcd(db, { endpoints, follow, output: outputOf(options) }))
}

/** Ends early when `interrupted` is aborted. If a line is faulty, what comes before it is a batch of its own. */
async function* readBatches(
  input: Readable,
  name: string,
  fromLine: number,
  interrupted: AbortSignal
): AsyncGenerator<ImportedEntry[]> {
  let batch: ImportedEntry[] = []
  let bytes = 0
  let line = 0
  let failure: unknown = null
  try {
    for await (const text of readJsonLines(addAbortSignal(interrupted, input), name)) {
      line++
      if (line < fromLine || text.trim() === '') continue
      batch.push(readEntry(text, line))
      bytes += text.length
      if (batch.length < batchEntriesMax && bytes < batchBytesMax) continue
      yield batch
      batch = []
      bytes = 0
    }
  } catch (error) {
    if (!interrupted.aborted) failure = error
  }
  if (batch.length > 0) yield batch
  if (failure !== null) throw failure
}

/** @throws UsageError */
function readEntry(text: string, line: number): ImportedEntry {
  try {
    const fields = parseJson(text) as Readonly<Record<string, unknown>> | null
    // Its keys and values are base64 under the names of plain text.
    if (fields?.['kvs'] !== undefined || fields?.['create_revision'] !== undefined)
      throw new UsageError('this is the output of etcdctl: copy the keys with --from-etcd')
    const read = (name: string): Uint8Array => {
      const isConsul = name === 'value' && typeof fields?.['flags'] === 'number'
      const [plain, encoded] = isConsul ? [undefined, fields['value']] : [fields?.[name], fields?.[`${name}Base64`]]
      if (plain !== undefined && encoded !== undefined)
        throw new UsageError(`"${name}" and "${name}Base64" cannot be used together`)
      if (typeof plain === 'string') return encodeText(plain)
      if (typeof encoded === 'string') return bytesOfBase64(encoded)
      throw new UsageError(`"${name}" is ${plain === undefined ? 'missing' : 'not a string'}`)
    }
    const ttl = fields?.['ttl'] === undefined ? undefined : ttlOf(fields['ttl'])
    const lease = fields?.['leaseId'] ?? fields?.['lease'] ?? 0
    return { line, key: read('key'), value: read('value'), ttl, isLeased: ttl === undefined && Number(lease) !== 0 }
  } catch (error) {
    // This is how jq prints objects.
    if (/^\s*\{\s*$/.test(text))
      throw new UsageError(`line ${line} has only the start of an object: write each object in one line, as jq -c does`)
    throw new UsageError(`line ${line} is not a key with its value: ${errorText(error)}`)
  }
}
