// Reads the table of `stretto import --into`, and tells the user about its progress, its types and its oddities.
import { addAbortSignal, type Readable } from 'node:stream'
import type { ImportedEntry } from '../../../lib/import/entry-import.ts'
import { MissingTypes, type RowTerms, readRows } from '../../../lib/import/rows/read-rows.ts'
import { printWarning } from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'
import { withImportProgress } from './import-progress.ts'
import { typesOptionText } from './row-options.ts'

/**
 * Ends early when `interrupted` is aborted.
 * @param size - The size of a file; null for a pipe.
 */
export async function* readTable(
  input: Readable,
  size: number | null,
  interrupted: AbortSignal,
  terms: Omit<RowTerms, 'warn'>
): AsyncGenerator<readonly ImportedEntry[]> {
  let bytesRead = 0
  async function* counted(): AsyncGenerator<Uint8Array> {
    for await (const bytes of addAbortSignal(interrupted, input) as AsyncIterable<Uint8Array>) {
      bytesRead += bytes.length
      yield bytes
    }
  }
  // A warning would otherwise continue the line of the progress bar.
  const warnings: string[] = []
  try {
    const batches = readRows(counted(), { ...terms, warn: text => warnings.push(text) })
    yield* withImportProgress(batches, { size, bytesRead: () => bytesRead })
  } catch (error) {
    if (!interrupted.aborted) throw error instanceof MissingTypes ? suggestTypes(error) : error
  }
  for (const warning of warnings) printWarning(warning)
}

/** The option is printed on a line of its own, because an error message would shorten a long one. */
function suggestTypes({ suggestion: { types, hasDecimalCommas } }: MissingTypes): CommandError {
  printWarning(
    'stretto import: nothing was written, because some columns may not be text. Check this option, and add it:'
  )
  printWarning(`  ${typesOptionText(types)}${hasDecimalCommas ? ' --decimal-mark ,' : ''}`)
  const names = new Set(Array.from(types.values(), ({ name }) => name))
  if (names.has('utc')) printWarning('The type utc takes times without a zone for UTC.')
  if (names.has('text'))
    printWarning(
      'The type text keeps cells that a conversion could change, such as 007, 1,234, 01/02/2030 or a 64-bit id.'
    )
  return new CommandError(exitCode.usage, '')
}
