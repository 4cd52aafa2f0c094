// Verifies that no flush is missing from a state of LevelDB, by the row that each flush writes.
//
// A flush is one record of LevelDB's write-ahead log, and LevelDB drops a corrupt record without an error but applies
// the later ones: a state with a flush missing in the middle would look intact. So each flush row names the flush
// before it, and the header names the newest one. Only the last flush may be missing: the result is an earlier state.
// The chain begins at the last row that names no predecessor.
import { StrettoError } from '../../../base/errors/errors.ts'
import { type FlushRow, readFlushRow, revisionOfFlushRow, type StateHeader } from '../../rows/row-format.ts'

/** Takes the flush rows in the order of their revisions. */
export class FlushChain {
  #oldest: FlushRow | null = null
  #newest: FlushRow | null = null
  #newestRevision = 0
  /** Revision of a flush that a later one names but that has no row; 0 for none. */
  #missing = 0

  /** @throws StrettoError CORRUPT */
  take(key: Uint8Array, row: Uint8Array): void {
    const flush = readFlushRow(key, row)
    const { previous } = flush
    if (this.#oldest === null || previous === 0) {
      this.#oldest = flush
      this.#missing = 0
    } else if (previous !== null && previous !== this.#newestRevision && this.#missing === 0) {
      // It names a flush older than the row before it: that row does not belong to this state.
      this.#missing = previous > this.#newestRevision ? previous : revisionOfFlushRow(key)
    }
    this.#newest = flush
    this.#newestRevision = revisionOfFlushRow(key)
  }

  /** The error for a state with these flushes and this header; null if none is missing. */
  check({ revision }: StateHeader): StrettoError | null {
    if (this.#missing > 0) return missingFlushError(this.#missing)
    const before = this.#oldest?.previous ?? 0
    if (before > 0) return missingFlushError(before)
    if (this.#newest === null) return revision > 1 ? missingFlushError(revision) : null
    return this.#newest.previous !== null && this.#newestRevision !== revision
      ? missingFlushError(Math.max(this.#newestRevision, revision))
      : null
  }
}

function missingFlushError(revision: number): StrettoError {
  return new StrettoError('CORRUPT', `the state has a hole: the flush at revision ${revision} is missing`)
}
