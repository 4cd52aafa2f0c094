// The writes of a call that makes many separate ones, such as a deletion in pages.
//
// Such a call may report that it is not applied only if none of its writes is, whatever the one that has failed says.
// And `resolve` knows only single writes, so the error has an operation id only if that write is the whole call.
import { type ErrorDetails, StrettoError } from '../../base/errors/errors.ts'
import { abortReason, addAbortListener, removeAbortListener } from '../core/call.ts'

/** Counts what the writes of one call have changed. */
export class WriteSeries {
  /** The number of keys, records or jobs that are changed so far. */
  changed = 0
  /** The call ends with the write that it is making. */
  isAtLastWrite = false
}

/** Like `Promise.all`, but no write is still on its way when it rejects, and an unknown outcome has priority. */
export async function allWrites<T>(
  series: WriteSeries,
  writes: readonly Promise<T>[],
  isChange: (result: T) => boolean = Boolean
): Promise<T[]> {
  const results: T[] = []
  const errors: unknown[] = []
  for (const outcome of await Promise.allSettled(writes)) {
    if (outcome.status === 'fulfilled') results.push(outcome.value)
    else errors.push(outcome.reason)
  }
  series.changed += results.filter(isChange).length
  if (errors.length === 0) return results
  throw errors.find(error => error instanceof StrettoError && error.fate === 'unknown') ?? errors[0]
}

/**
 * Runs a call that makes many writes, and rejects with the error of the whole call.
 * @param changes - Follows their number in the message, as in 'keys are deleted'.
 * @param run - Gets a signal of its own, because an aborted write adds its operation id to the reason of its signal.
 */
export async function runSeries<T>(
  changes: string,
  signal: AbortSignal | undefined,
  run: (series: WriteSeries, signal: AbortSignal | undefined) => Promise<T>
): Promise<T> {
  const series = new WriteSeries()
  const own = signal && new AbortController()
  const abort = (): void => own!.abort(new StrettoError('STOPPED', 'the call was aborted', { fate: 'not-applied' }))
  if (signal?.aborted) abort()
  else if (signal) addAbortListener(signal, abort)
  try {
    return await run(series, own?.signal)
  } catch (error) {
    if (!(error instanceof StrettoError)) throw error
    const isWholeCall = series.changed === 0 && (series.isAtLastWrite || error.fate === 'not-applied')
    if (error === own?.signal.reason) throw abortReason(signal!, isWholeCall ? error : { fate: 'unknown' })
    if (isWholeCall) throw error
    const { operationId: _, ...details }: ErrorDetails = error
    const text = `one step has failed (${error.message}); at least ${series.changed} ${changes} already`
    throw new StrettoError(error.code, text, { ...details, fate: 'unknown', cause: error })
  } finally {
    if (signal) removeAbortListener(signal, abort)
  }
}
