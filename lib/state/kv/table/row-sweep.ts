// Background sweep over a range of rows: visits a small slice at a time, pauses after each, and deletes the rows that
// `decide` selects. It skips corrupt rows, so that they do not keep the log from being compacted.
import type { EagerDone, Env } from '../../../base/env.ts'
import { asStrettoError } from '../../../base/errors/errors.ts'
import { RowBatch } from '../../../storage/lsm/batch.ts'
import type { ReadErrorTest } from '../../../storage/lsm/table-cursor.ts'
import type { RowRange } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'

const restMs = 2

export interface RowSweepParts {
  readonly store: RowStore
  readonly env: Env
  /** Calls `go` when the next slice may run; never, once the machine has ended. */
  readonly whenFree: (go: () => void) => void
  /** A write has failed: what later writes rely on may be missing when the state is opened again. */
  readonly failed: (error: Error) => void
  /** The errors of rows that are passed; absent: all that mean lost data. */
  readonly passes?: ReadErrorTest
}

/** Gives true to delete the row, false to keep it, and `stop` to keep it and end the sweep. */
type Decide = (key: Buffer, row: Buffer) => boolean | 'stop'

/** Deletions become durable in their order, with later writes. One that a crash reverts is repeated. */
export function sweepRows(parts: RowSweepParts, range: RowRange, decide: Decide, done: EagerDone): void {
  const { store, env, whenFree, failed } = parts
  const sweep = (from: Buffer): void => {
    const deleted = new RowBatch()
    let next: Buffer | null
    try {
      next = sweepSlice(parts, { from, to: range.to }, decide, deleted)
    } catch (error) {
      return done(asStrettoError(error))
    }
    const goOn = (): void => {
      if (next === null) done(null)
      else env.after(restMs, () => whenFree(() => sweep(next)))
    }
    if (deleted.bytes === 0) goOn()
    else store.write(deleted, false, error => (error === null ? goOn() : failed(error)))
  }
  whenFree(() => sweep(range.from))
}

/** Returns the beginning of the next slice, null at the end. */
function sweepSlice(
  { store, passes }: RowSweepParts,
  range: RowRange,
  decide: Decide,
  deleted: RowBatch
): Buffer | null {
  const rows = store.readableRows(range, passes)
  try {
    let bytes = 0
    const { sweepRowsMax, sweepBytesMax } = store.limits
    for (let count = 0; count < sweepRowsMax && bytes < sweepBytesMax; count++) {
      if (!rows.nextOrDeleted()) return null
      // Earlier sweeps may have left very many.
      if (rows.deleted) continue
      const { key, value } = rows
      const decision = decide(key, value)
      if (decision === 'stop') return null
      if (decision) deleted.del(key)
      bytes += key.length + value.length
    }
    return Buffer.concat([rows.key, Buffer.alloc(1)])
  } finally {
    rows.close()
  }
}
