// The writes of one key, and which of them are in effect after the undos that have happened since.
//
// Each write points to the write that it replaced. The writes in effect are those that can be reached from `newest`.
// An undo moves `newest` to where it was at an earlier revision. If that undo is taken back in turn, `newest` returns
// to where it was before the undo, and the writes are in effect again.
import type { LeaseId } from '../../protocol/kv/fields.ts'

export interface TimelineWrite {
  readonly revision: number
  /** Null for the entry that the key had when its timeline began. */
  readonly replaced: TimelineWrite | null
  isInEffect: boolean
}

/** The timeline of a key, which begins with the first of its writes that the run follows. */
export class KeyTimeline {
  /** The key, with one character for each byte. */
  readonly key: string
  /** The revision and the lease of the entry that the store has now. Both are 0 while the key is absent. */
  modRevision = 0
  leaseId: LeaseId = 0
  /** The revision of the last change of any kind, which may be a deletion. */
  changedAt = 0
  /** Each value that `newest` has had, with the revision from which it applied. */
  readonly #steps: { readonly revision: number; readonly newest: TimelineWrite | null }[] = []

  constructor(key: string) {
    this.key = key
  }

  /** The newest write that is in effect. */
  get newest(): TimelineWrite | null {
    return this.#steps.at(-1)?.newest ?? null
  }

  write(revision: number): void {
    this.#steps.push({ revision, newest: { revision, replaced: this.newest, isInEffect: true } })
  }

  /**
   * Records that an undo at `revision` has restored the entry that the key had directly before `target`.
   * @param decidedAt - The last revision that the undo had seen. Its comparisons miss an absent key that was created
   *   and deleted again after that. Those writes were not taken back, so they stay in effect and count as conflicts.
   */
  rewind(revision: number, target: number, decidedAt = revision): void {
    const newest = this.#newestBefore(target)
    // Both chains are followed back to the write that they have in common.
    for (let [left, entered] = [this.newest, newest]; left !== entered; ) {
      if (left !== null && left.revision > (entered?.revision ?? 0)) {
        left.isInEffect = left.revision > decidedAt
        left = left.replaced
      } else {
        entered!.isInEffect = true
        entered = entered!.replaced
      }
    }
    this.#steps.push({ revision, newest })
  }

  #newestBefore(revision: number): TimelineWrite | null {
    let [low, high] = [0, this.#steps.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#steps[middle]!.revision < revision) low = middle + 1
      else high = middle
    }
    return this.#steps[low - 1]?.newest ?? null
  }
}
