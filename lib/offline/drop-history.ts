// Removes the history from a key-value state, which leaves exactly the rows that a snapshot of it would have.
//
// A state that has executed the log of one cluster needs this before it begins another: its history refers to records
// of that log. The files are purged too, because the log may have values that `compact --physical` has erased since.
import { toPromise } from '../base/process/to-promise.ts'
import { sweepRows } from '../state/kv/table/row-sweep.ts'
import { RowBatch } from '../storage/lsm/batch.ts'
import { flushRowKey, historyRange } from '../storage/rows/row-format.ts'
import type { StateLocation } from './state-directory.ts'

/** @param revision - The revision of the state. Call `adoptState` afterwards, which forbids reads of earlier ones. */
export async function dropHistory({ rows, env }: StateLocation, revision: number): Promise<void> {
  const store = rows()
  await toPromise(done => store.open(done))
  try {
    const range = { from: historyRange.from, to: flushRowKey(revision) }
    await toPromise(done =>
      sweepRows({ store, env, whenFree: go => go(), failed: done, passes: () => false }, range, () => true, done)
    )
    await toPromise(done => store.write(new RowBatch(), true, done))
    await toPromise(done => store.purge(done))
  } finally {
    await toPromise(done => store.close(done))
  }
}
