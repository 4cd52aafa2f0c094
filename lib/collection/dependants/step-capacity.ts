// Decides how many records the next run of a deletion in steps may take.
//
// A call makes progress whenever a step of one record would commit. So whatever stops a larger step makes the next one
// smaller, down to one record. Steps grow again as they succeed, so that a passing slowness costs little.
import { hasCode, type StrettoError } from '../../base/errors/errors.ts'

const recordsMax = 500
/** The second run reserves what it reads, and the third its whole collections. Only plain writes can fail both. */
const fullRuns = 3

/** The capacity of the steps of one call. */
export class StepCapacity {
  #records = recordsMax
  /** The size of a commit also depends on the records, their index entries and `onDelete`. */
  #fittingRecords = recordsMax
  /** The capacities of the runs of the current step. */
  #runs: number[] = []

  /** Returns the capacity of a run that has found the root. */
  beginRun(): number {
    // A shorter run compares fewer records, and can fit between two writes of them.
    if (this.#runs.length >= fullRuns) this.#records = Math.ceil(this.#records / 8)
    this.#runs.push(this.#records)
    return this.#records
  }

  noteCommit(deleted: number): void {
    this.#records = Math.min(this.#fittingRecords, 2 * deleted)
    this.#runs = []
  }

  /** Returns false if a smaller step cannot help, as when the cluster has not even answered the read of the root. */
  shrinkAfter(error: unknown): boolean {
    const [first = 1] = this.#runs.splice(0)
    if (first === 1) return false
    if (hasCode(error, 'TOO_LARGE')) this.#records = this.#fittingRecords = first >> 1
    // The result of the call could not count a step whose fate is unknown.
    else if (hasCode(error, 'TIMED_OUT') && (error as StrettoError).fate === 'not-applied') this.#records = 1
    else return false
    return true
  }
}
