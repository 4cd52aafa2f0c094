// The writes of a call that makes many separate ones, such as a deletion in pages.
//
// Such a call may report that it is not applied only if none of its writes is, whatever the one that has failed says.
import { type ErrorDetails, StrettoError } from '../../base/errors.ts'
import { abortReason } from '../core/call.ts'

/** Counts what the writes of one call have changed. */
export class WriteSeries {
  /** The number of keys, records or jobs that are changed so far. */
  changed = 0

  /** Like `Promise.all`, but no write is still on its way when it rejects, and an unknown outcome has priority. */
  async all<T>(writes: readonly Promise<T>[], isChange: (result: T) => boolean = Boolean): Promise<T[]> {
    const results: T[] = []
    const errors: unknown[] = []
    for (const outcome of await Promise.allSettled(writes)) {
      if (outcome.status === 'fulfilled') results.push(outcome.value)
      else errors.push(outcome.reason)
    }
    this.changed += results.filter(isChange).length
    if (errors.length === 0) return results
    throw errors.find(error => error instanceof StrettoError && error.fate === 'unknown') ?? errors[0]
  }

  /** Returns the error of the whole call. `changes` follows their number in its message, as in 'keys are deleted'. */
  errorOf(error: unknown, changes: string, signal: AbortSignal | null | undefined): unknown {
    if (this.changed === 0) return error
    if (!(error instanceof StrettoError))
      return signal?.aborted === true ? abortReason(signal, { fate: 'unknown' }) : error
    // With the id of a refused write, `resolve` would call the whole series not applied.
    const { operationId: _, ...withoutId }: ErrorDetails = error
    const details: ErrorDetails = error.fate === 'unknown' ? error : withoutId
    const text = `one step has failed (${error.message}); at least ${this.changed} ${changes} already`
    return new StrettoError(error.code, text, { ...details, fate: 'unknown', cause: error })
  }
}
