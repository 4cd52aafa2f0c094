// Reads keys and values from JSON lines, as `stretto export` and `stretto get -o json` print them.
import { addAbortSignal, type Readable } from 'node:stream'
import { quote } from '../../../lib/base/errors/message-text.ts'
import { errorText, UsageError } from '../../../lib/base/errors/usage-error.ts'
import { parseJson } from '../../../lib/base/text/json.ts'
import { encodeText } from '../../../lib/client/values/encoding.ts'
import { parseWithWrittenNumbers } from '../../../lib/export/exact-json.ts'
import { type ImportedEntry, importBatchBytesMax, importBatchEntriesMax } from '../../../lib/import/entry-import.ts'
import { readJsonLines } from '../../../lib/import/json-lines.ts'
import { ttlOf } from '../input/txn-json.ts'
import { bytesOfBase64 } from '../options/key-options.ts'
import { printWarning } from '../output/print.ts'

const usedFields = new Set(['key', 'keyBase64', 'value', 'valueBase64', 'ttl', 'lease', 'leaseId'])
/** `stretto get -o json` adds these. They describe the source, and nobody expects an import to keep them. */
const sourceFields = new Set(['createRevision', 'modRevision', 'version', 'leaseIdText', 'revision', 'servedBy', 'age'])
/** A file whose lines all have other names must not flood the terminal. */
const ignoredFieldsMax = 20

/** Ends early when `interrupted` is aborted. If a line is faulty, what comes before it is a batch of its own. */
export async function* readEntryLines(
  input: Readable,
  name: string,
  fromLine: number,
  interrupted: AbortSignal
): AsyncGenerator<ImportedEntry[]> {
  let batch: ImportedEntry[] = []
  let bytes = 0
  let line = 0
  let failure: unknown = null
  const ignored = new Set<string>()
  try {
    for await (const text of readJsonLines(addAbortSignal(interrupted, input), name)) {
      line++
      if (line < fromLine || text.trim() === '') continue
      batch.push(readEntry(text, line, ignored))
      bytes += text.length
      if (batch.length < importBatchEntriesMax && bytes < importBatchBytesMax) continue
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

/** @param ignored - The ignored fields that have been reported so far. @throws UsageError */
function readEntry(text: string, line: number, ignored: Set<string>): ImportedEntry {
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
      if (name === 'value' && typeof plain === 'object' && plain !== null) return encodeText(jsonOfValue(text))
      throw new UsageError(`"${name}" is ${plain === undefined ? 'missing' : 'not a string'}`)
    }
    const ttl = fields?.['ttl'] === undefined ? undefined : ttlOf(fields['ttl'])
    const lease = fields?.['leaseId'] ?? fields?.['lease'] ?? 0
    const [key, value] = [read('key'), read('value')]
    warnOfIgnoredFields(fields!, line, ignored)
    return { line, key, value, ttl, isLeased: ttl === undefined && Number(lease) !== 0 }
  } catch (error) {
    // This is how jq prints objects.
    if (/^\s*\{\s*$/.test(text))
      throw new UsageError(`line ${line} has only the start of an object: write each object in one line, as jq -c does`)
    const advice = /"key(?:Base64)?"\s*:/.test(text)
      ? ''
      : '; for CSV or plain rows, add --into PREFIX and --key COLUMN'
    throw new UsageError(`line ${line} is not a key with its value: ${errorText(error)}${advice}`)
  }
}

function warnOfIgnoredFields(fields: Readonly<Record<string, unknown>>, line: number, ignored: Set<string>): void {
  for (const name in fields) {
    if (usedFields.has(name) || ignored.has(name) || (sourceFields.has(name) && 'modRevision' in fields)) continue
    // Consul writes `flags` in every line, and 0 means that a key has none.
    if (name === 'flags' && fields[name] === 0) continue
    if (ignored.size === ignoredFieldsMax) return
    ignored.add(name)
    printWarning(`the field ${quote(name)} is ignored, first in line ${line}: --help lists the fields of an import`)
  }
}

/** The text that a client stores for the object or array of this line. @throws SyntaxError for a rounded number */
function jsonOfValue(line: string): string {
  return JSON.stringify((parseWithWrittenNumbers(line).value as { readonly value: unknown }).value)
}
