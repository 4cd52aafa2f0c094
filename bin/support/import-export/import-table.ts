// Reads the table of `stretto import --into`, and tells the user about its progress, its types and its oddities.
import { addAbortSignal, type Readable } from 'node:stream'
import type { ImportedEntry } from '../../../lib/import/entry-import.ts'
import { type RowTerms, readRows } from '../../../lib/import/rows/read-rows.ts'
import { printWarning } from '../output/print.ts'
import { withImportProgress } from './import-progress.ts'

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
    if (!interrupted.aborted) throw error
  } finally {
    for (const warning of warnings) printWarning(warning)
  }
}
