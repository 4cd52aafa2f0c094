// Keeps a counter of ids from going back behind an id that is in use.
//
// Any integer that a transaction has advanced may be such a counter. The record that gets its number may be written by
// another transaction, under any key and in any encoding, which leaves only the order of writes as evidence:
// - An increment is kept while a put of the same or a later transaction stays, because that put may use its number.
// - The transaction of an undo is kept while a later undo that has set a counter back stays. Reversing only the first
//   would bring records back whose ids the counter then issues again.
import type { JobTimeline } from './job-timeline.ts'
import type { TimelineWrite } from './key-timeline.ts'

interface LaterWrite {
  readonly revision: number
  /** Null if the run does not follow the write, which then counts as staying. */
  readonly write: TimelineWrite | null
  /** A job no longer counts once it is completed. What was deleted does, because another undo can bring it back. */
  readonly job?: JobTimeline | undefined
}

interface CounterReset extends LaterWrite {
  readonly key: string
  /** The oldest revision that the undo has taken back. */
  readonly target: number
}

/** The writes that stay after one batch. Ask for its transactions newest first. */
export interface CounterEvidence {
  /** Returns the revision of the newest put from `revision` on that would stay without the writes `undone`. */
  putSince(revision: number, undone: ReadonlySet<TimelineWrite>): number | undefined
  /** Returns a later undo that has set a counter back to before `revision`. */
  resetAcross(revision: number): CounterReset | undefined
}

/** The writes that can stand in the way of changing a counter. Add them in the order of their revisions. */
export class CounterRule {
  readonly resets: CounterReset[] = []
  readonly #puts: LaterWrite[] = []
  /** The puts without the newest ones that are known to be gone, so that no batch searches those again. */
  #candidates: LaterWrite[] | null = null

  addPut(put: LaterWrite): void {
    for (const puts of [this.#puts, this.#candidates ?? []]) {
      // Only the newest put that stays matters, so puts that are not followed need no memory of their own.
      if (put.write === null && put.job === undefined) puts.length = 0
      puts.push(put)
    }
  }

  /** Call this when an undo has put writes into effect again. */
  reconsiderPuts(): void {
    this.#candidates = null
  }

  /** @param batch - The writes that the batch takes back. The set grows between the questions. */
  beginBatch(batch: ReadonlySet<TimelineWrite>): CounterEvidence {
    this.#candidates ??= [...this.#puts]
    const puts = this.#candidates
    while (puts.length > 0 && !stays(puts.at(-1)!, batch)) puts.pop()
    let newest = puts.length - 1
    return {
      putSince: (revision, undone) => {
        while (newest >= 0 && !stays(puts[newest]!, batch)) newest--
        for (let at = newest; at >= 0 && puts[at]!.revision >= revision; at--)
          if (stays(puts[at]!, undone)) return puts[at]!.revision
        return undefined
      },
      resetAcross: revision =>
        this.resets.find(reset => reset.target < revision && reset.revision > revision && stays(reset, batch))
    }
  }
}

function stays({ revision, write, job }: LaterWrite, undone: ReadonlySet<TimelineWrite>): boolean {
  if (job !== undefined && job.completedAt > revision) return false
  return write === null || (write.isInEffect && !undone.has(write))
}
