// The queries of an application's machine, from all connections of a node, in their order of arrival.
//
// A query cannot be interrupted, so they run in turns, and the node reads its input between two turns. A query thus
// waits here and not in a socket, and one whose answer would come too late does not run (`late-requests.ts`).
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { DeferredCallbacks } from '../../base/in-turns.ts'
import { costlyMs, LateRequests, type RequestProgress } from '../../node/requests/late-requests.ts'

/** The weight of the newest run in the average. */
const newestWeight = 1 / 4

/** One error serves all queries, because creating an error is expensive. */
const lateError = new StrettoError('TIMED_OUT', 'the node has more queries than it can answer in time', {
  fate: 'not-applied'
})

/** Runs queries in turns, and cancels the late ones. */
export class QueryQueue {
  readonly #env: Env
  readonly #turns: DeferredCallbacks
  readonly #late: LateRequests
  #runMs = 0
  #length = 0

  constructor(env: Env) {
    this.#env = env
    this.#turns = new DeferredCallbacks(env)
    this.#late = new LateRequests(env)
  }

  /** The average time of a query, or of one turn of a list; 0 while none waits or runs. */
  get runMs(): number {
    return this.#length === 0 ? 0 : this.#runMs
  }

  /**
   * @param limit - Null if it is unknown how long the caller waits.
   * @param run - Must refuse its queries if it gets an error.
   */
  add(limit: RequestProgress | null, run: (late: Error | null) => void): void {
    const leave = limit !== null && this.#runMs >= costlyMs ? this.#late.join(limit.timeoutMs, limit.deadline) : null
    this.#length++
    this.#turns.call(() => {
      const begunAt = this.#env.now()
      const isLate = limit !== null && this.#late.cancels(limit, begunAt)
      run(isLate ? lateError : null)
      this.#length--
      if (!isLate) {
        this.#runMs += (this.#env.now() - begunAt - this.#runMs) * newestWeight
        this.#late.onExecuted(1, this.#runMs)
      }
      leave?.(!isLate)
    })
  }
}
