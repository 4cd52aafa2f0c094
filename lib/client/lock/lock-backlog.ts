// The callers of one client that wait for one lock, semaphore or election.
//
// The store decides their order (`wait-queue.ts`), so this backlog makes no caller wait. It only refuses callers under
// overload, when they could not get the lock before their timeout.
import { Backlog } from '../../base/backlog.ts'
import type { QueueStore } from './wait-queue.ts'

/** A `Backlog` that also counts it as progress when the lock changes hands, but none of its callers gets it. */
export class LockBacklog extends Backlog {
  /** The lowest key of the queue at the last look, which is normally that of the holder. */
  #firstKey: string | undefined
  #isLooking = false

  /**
   * Call it when a wait has run out. No caller gets the lock while one holder keeps it, which is no overload. Nor does
   * any in an overload, if each times out just as the lock reaches it. But then the first key of the queue changes.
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
