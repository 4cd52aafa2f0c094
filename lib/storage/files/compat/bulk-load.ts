// Writes the tables of a new tree from rows that arrive in order: each row is written once, and
// nothing has to be merged.
import { StrettoError } from '../../../base/errors/errors.ts'
import { treeLimits } from '../../lsm/limits.ts'
import { emptyManifest, type PartitionRecord, type TreeManifest } from '../../lsm/manifest.ts'
import { compareToKey, rowHeaderBytes, toBuffer, writeRow } from '../../lsm/row.ts'
import type { TableDirectory } from '../../lsm/table-directory.ts'
import { type KeySpan, TableWriter, type WrittenTable } from '../../lsm/table-writer.ts'

const rowBytesMin = 65_536

/** The directory must hold no tables. They belong to a tree once the manifest that `end` returns is saved. */
export class BulkLoad {
  readonly #directory: TableDirectory
  readonly #storedOnce: KeySpan | null
  readonly #tables: WrittenTable[] = []
  #writer: TableWriter | null = null
  /** The last row that was added. */
  #row = Buffer.allocUnsafeSlow(rowBytesMin)
  #rows = 0

  constructor(directory: TableDirectory, storedOnce: KeySpan | null) {
    this.#directory = directory
    this.#storedOnce = storedOnce
  }

  /** @throws StrettoError CORRUPT if the key is not greater than the one before */
  add(key: Uint8Array, value: Uint8Array): void {
    if (this.#rows++ > 0 && compareToKey(this.#row, 0, toBuffer(key)) >= 0) {
      throw new StrettoError('CORRUPT', 'the state is corrupt: its keys are not in order')
    }
    const length = rowHeaderBytes + key.length + value.length
    if (length > this.#row.length) this.#row = Buffer.allocUnsafeSlow(2 * length)
    writeRow(this.#row, 0, key, value)
    if (this.#writer !== null && this.#writer.bytes >= treeLimits.baseTableBytes) this.#endTable()
    this.#writer ??= new TableWriter(this.#directory, this.#tables.length + 1, { storedOnce: this.#storedOnce })
    this.#writer.add(this.#row, 0, length)
  }

  end(): TreeManifest {
    this.#endTable()
    if (this.#tables.length === 0) return emptyManifest
    const partitions = this.#tables.map(({ number, bytes, rows, firstKey }, at): PartitionRecord => {
      const from = at === 0 ? '' : Buffer.from(firstKey).toString('hex')
      return { from, base: number, baseBytes: bytes, baseRows: rows, runs: 0, newerBytes: 0, newerDeletions: 0 }
    })
    return { next: this.#tables.length + 1, runs: [], partitions }
  }

  /** Closes the file of an unfinished table after an error. */
  abandon(): void {
    this.#writer?.abandon()
    this.#writer = null
  }

  #endTable(): void {
    if (this.#writer !== null) this.#tables.push(this.#writer.end())
    this.#writer = null
  }
}
