// The callers of one client that wait for one lock, semaphore or election.
//
// Their order is that of their keys in the store (`wait-queue.ts`), so this backlog admits all, and only sheds.
import { Backlog } from '../../base/backlog.ts'
import type { QueueStore } from './wait-queue.ts'

/** Also notices when the lock changes hands among others. */
export class LockBacklog extends Backlog {
  /** The lowest key of the queue at the last look, which is normally that of the holder. */
  #firstKey: string | undefined
  #isLooking = false

  /**
   * Call it when a wait has run out. In a rush that has built up behind a long holder, each waiter expires during its
   * handover. None is served then, and only the keys tell that from a holder that has not released the lock.
   */
  async lookForProgress(store: QueueStore): Promise<void> {
    if (this.#isLooking || this.length === 0) return
    this.#isLooking = true
    const [first] = await store
      .range({ prefix: '', limit: 1, keysOnly: true })
      .toArray()
      .catch(() => [])
    this.#isLooking = false
    if (first === undefined) return
    if (first.key !== (this.#firstKey ?? first.key)) this.noteProgress()
    this.#firstKey = first.key
  }
}
