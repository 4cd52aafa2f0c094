// The timeline of a key that the operator has named with `--subtract`.
//
// A change can be subtracted only while the number still contains it. It no longer does after the key was deleted, has
// expired or has held something other than an integer, or after another undo has taken the change back.
import { KeyTimeline, type TimelineWrite } from './key-timeline.ts'
import { totalIn } from './numbers.ts'
import type { PastChange, PastTransaction } from './past-transaction.ts'

interface Interruption {
  readonly write: TimelineWrite
  /** Whether it has removed the change of this earlier revision from the number. */
  readonly removes: (revision: number) => boolean
}

/** Follows the value of a total, and the writes that have interrupted its sum. */
export class TotalTimeline extends KeyTimeline {
  /** The current value; null if the key is absent or the store cannot add to it. */
  total: bigint | null = null
  #expiredAt = 0
  readonly #interruptions: Interruption[] = []

  override observe(transaction: PastTransaction, change: PastChange): void {
    super.observe(transaction, change)
    this.total = totalIn(change.value)
    if (transaction.isExpiry) this.#expiredAt = transaction.revision
  }

  interrupt(write: TimelineWrite, removes: Interruption['removes']): void {
    this.#interruptions.push({ write, removes })
  }

  /** Returns the revision that has removed the change of `revision` from the number, if one has. */
  interruptionAfter(revision: number, stays: (write: TimelineWrite) => boolean): number | undefined {
    if (this.#expiredAt > revision) return this.#expiredAt
    return this.#interruptions.findLast(
      ({ write, removes }) => write.revision > revision && stays(write) && removes(revision)
    )?.write.revision
  }
}
