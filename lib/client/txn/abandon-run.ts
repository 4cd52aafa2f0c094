// Ends `transact` or `update` while its function hangs, if the caller has given a `timeout` or a `signal`.
//
// The default timeout of the client does not, because programs rely on it not to: a long function that only reads
// returns its result, and a worker would take the error for a fault of the cluster, and run a hung `onDead` for ever.
import type { Cancel, Env } from '../../base/env.ts'
import type { OptimisticRetry } from '../contention/optimistic-retry.ts'
import { abortReason, addAbortListener, notApplied, removeAbortListener } from '../core/call.ts'
import { wheelTickMs } from '../core/timer-wheel.ts'
import type { RunLifecycle } from './run-lifecycle.ts'

/** Settles like the result of the function, unless the call ends first. The function then runs on. */
export function abandonAtLimit<T>(
  env: Env,
  lifecycle: RunLifecycle,
  retry: OptimisticRetry,
  result: Promise<T> | T
): Promise<T> | T {
  const { deadline, signal, hasOwnTimeout } = retry
  if (!hasOwnTimeout && signal === undefined) return result
  return new Promise((resolve, reject) => {
    let cancelTimer: Cancel | undefined
    const stopWatching = (): void => {
      cancelTimer?.()
      if (signal !== undefined) removeAbortListener(signal, abort)
    }
    const abandon = (reason: unknown): void => {
      stopWatching()
      lifecycle.abandon()
      reject(reason)
    }
    const abort = (): void => abandon(abortReason(signal!, notApplied))
    const expire = (): void => {
      // A pending read has the same deadline, and its error says why the cluster has not answered.
      if (lifecycle.hasPendingCalls) cancelTimer = env.after(wheelTickMs, expire)
      else abandon(retry.lateError(' while its function was running'))
    }
    void Promise.resolve(result).then(resolve, reject).then(stopWatching)
    if (hasOwnTimeout) cancelTimer = env.after(Math.max(0, deadline - env.now()), expire)
    if (signal?.aborted) abort()
    else if (signal !== undefined) addAbortListener(signal, abort)
  })
}
