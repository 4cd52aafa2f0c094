// Runs the query of a linearizable read while its read index is on the way, so that the two times do not add up.
//
// The answer is used only if the state had applied the read index when the query began. It then has every write that
// was acknowledged before the read, exactly as a later answer would. Otherwise the query runs again.
import type { EagerDone } from '../../base/env.ts'
import type { Index } from '../../raft/types.ts'

/** Answers one query from the current state. The query may end early once `isOutdated` returns true. */
export type RunQuery = (done: EagerDone<Uint8Array>, isOutdated?: () => boolean) => void

/** A query that has begun before the node knew how recent its answer has to be. */
export class EarlyQuery {
  readonly #run: RunQuery
  readonly #applied: Index
  #isOutdated = false
  #outcome: Parameters<EagerDone<Uint8Array>> | null = null
  #onOutcome: EagerDone<Uint8Array> | null = null

  /** @param applied - The index that the state has applied now. */
  constructor(run: RunQuery, applied: Index) {
    this.#run = run
    this.#applied = applied
    run(
      (...outcome) => {
        this.#outcome = outcome
        this.#onOutcome?.(...outcome)
      },
      () => this.#isOutdated
    )
  }

  /** Call it once, when the state has applied `readIndex`. */
  answer(readIndex: Index, done: EagerDone<Uint8Array>): void {
    this.#isOutdated = readIndex > this.#applied
    if (this.#isOutdated) this.#run(done)
    else if (this.#outcome === null) this.#onOutcome = done
    else done(...this.#outcome)
  }
}
