// Verifies every byte of the files of a tree, and names those that are corrupt. Changes nothing.
import { StrettoError } from '../../base/errors/errors.ts'
import { checkManifestCopies, loadManifest, type TreeManifest } from './manifest.ts'
import { SortedTable } from './table.ts'
import type { TableDirectory } from './table-directory.ts'

interface TreeFiles {
  /** Null if it cannot be read. */
  readonly manifest: TreeManifest | null
  /** Size of the tables. */
  readonly bytes: number
  /** Corruption that costs rows. Each names its file. */
  readonly faults: readonly StrettoError[]
  /** Corruption of one of two copies: all rows can be read. */
  readonly harmless: readonly StrettoError[]
}

const readBytesMax = 1_048_576

export function checkTreeFiles(directory: TableDirectory): TreeFiles {
  const faults: StrettoError[] = []
  const harmless: StrettoError[] = []
  const manifest = attempt(faults, () => loadManifest(directory))
  if (manifest !== null) attempt(harmless, () => checkManifestCopies(directory))
  const { runs, partitions } = manifest ?? { runs: [], partitions: [] }
  const bases = partitions.filter(({ base }) => base !== 0)
  const numbers = [...runs.map(({ table }) => table), ...bases.map(({ base }) => base)]
  let bytes = 0
  for (const run of runs) bytes += run.bytes
  for (const { baseBytes } of bases) bytes += baseBytes
  for (const number of numbers) checkTable(new SortedTable(directory, number), faults, harmless)
  return { manifest, bytes, faults, harmless }
}

function checkTable(table: SortedTable, faults: StrettoError[], harmless: StrettoError[]): void {
  table.retain()
  const blocks = attempt(faults, () => table.blocks) ?? 0
  for (let first = 0; first < blocks; ) {
    const span = table.readForwards(first, blocks, readBytesMax)
    for (; first < span.end; first++) {
      attempt(faults, () => table.block(span, first))
      attempt(harmless, () => table.copy(first))
    }
  }
  if (blocks > 0) attempt(harmless, () => table.checkTail())
  if (table.corruption !== null) harmless.push(table.corruption)
  table.release()
}

/** Gives null and adds the error if there is one. */
function attempt<T>(errors: StrettoError[], check: () => T): T | null {
  try {
    return check()
  } catch (error) {
    if (!(error instanceof StrettoError)) throw error
    errors.push(error)
    return null
  }
}
