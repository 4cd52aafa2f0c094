// `stretto import --dry-run`: checks the whole input without a cluster, and shows its first records.
import { shorten } from '../../../lib/base/errors/message-text.ts'
import type { ImportedEntry } from '../../../lib/import/entry-import.ts'
import { jsonOfBytes } from '../../../lib/node/json-entry.ts'
import type { ClientOptions } from '../options/client-options.ts'
import { counted, formatKey, formatText, outputOf, printJson, printLine, printWarning } from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'

const shownRecords = 5
const shownCharactersMax = 1_000
/** So many bad rows have a common cause, and each repeated key costs a search. */
const faultsMax = 100

/**
 * @param read - Starts to read the input, and calls `refuse` for each bad row.
 * @throws CommandError if there is one
 */
export async function checkImport(
  read: (refuse: (fault: string) => void) => AsyncIterable<readonly ImportedEntry[]>,
  interrupted: AbortSignal,
  options: ClientOptions
): Promise<void> {
  let faults = 0
  const refuse = (fault: string): void => {
    printWarning(fault)
    if (++faults === faultsMax) throw new CommandError(exitCode.usage, `stopped after ${faultsMax} bad rows`)
  }
  const first: ImportedEntry[] = []
  let count = 0
  for await (const batch of read(refuse)) {
    first.push(...batch.slice(0, shownRecords - first.length))
    count += batch.length
  }
  interrupted.throwIfAborted()
  for (const entry of first) printEntry(entry, options)
  const good = count === 1 ? '1 row is' : `${count} rows are`
  if (faults > 0) throw new CommandError(exitCode.usage, `${counted(faults, 'bad row')}; ${good} valid`)
  printWarning(`${good} valid, and nothing was written`)
}

function printEntry({ key, value, ttl: ms }: ImportedEntry, options: ClientOptions): void {
  const ttl = ms === undefined ? undefined : `${ms}ms`
  if (outputOf(options) === 'json')
    return printJson({ ...jsonOfBytes('key', key), ...jsonOfBytes('value', value), ttl })
  const text = Buffer.from(value).toString()
  printLine(`${formatKey(key)}  ${formatText(shorten(text, shownCharactersMax))}${ttl ? `  (ttl ${ttl})` : ''}`)
}
