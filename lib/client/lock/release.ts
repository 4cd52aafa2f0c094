// Releases a lock, a permit or a leadership, together with the keys that its holder has attached to its lease.
//
// A release revokes the lease, so that a successor finds none of these keys. In the same round trip it deletes its own
// key, which a `put` may have detached. But a restored cluster grants the same lease ids again, and every restore
// breaks the connections. So a revocation is given up with its connection. After that, and in any repetition, the key
// must first prove that the cluster still has the history in which the lease was granted.
import { parseMs } from '../../base/arguments.ts'
import { type Abandoned, abortReason, addAbortListener, removeAbortListener } from '../core/call.ts'
import type { CallOptions } from '../options.ts'
import type { SessionClient } from '../session-client.ts'
import type { Removal } from './lease.ts'

/** The key of one attempt to get a lock. No other attempt has its name. */
export interface LockKey {
  /** Aborts if the client has lost a connection since it sent the key. */
  readonly disconnected: AbortSignal
  exists(options: CallOptions): Promise<boolean>
  readonly delete: Removal
}

/** The parts of the client that a release uses. */
interface ReleaseParts {
  readonly client: Pick<SessionClient, 'continueCall' | 'deadline'>
  now(): number
  /** Returns a signal that aborts when the client next loses a connection. */
  nextDisconnection(): AbortSignal
  readonly revoke: Removal
}

/** Any `notAfter` keeps a write out of the batch of ordinary writes, with which it would be sent again. */
const notAfterMsDefault = 86_400_000

/** Returns the release of a key whose lease is known. All steps of one attempt share its time limits. */
export function releaseOf(key: LockKey, parts: ReleaseParts): Removal {
  const { client } = parts
  let isFirst = true
  return async options => {
    const deadline = client.deadline(options)
    const lateAt = parts.now() + parseMs(options.notAfter ?? notAfterMsDefault, 'notAfter')
    const msUntil = (time: number): number => Math.max(1, Math.round(time - parts.now()))
    for (;;) {
      const disconnected = parts.nextDisconnection()
      const isProven = isFirst && !key.disconnected.aborted
      isFirst = false
      const exists = () => key.exists({ timeout: msUntil(deadline), signal: options.signal })
      if (!isProven && !(await client.continueCall(exists))) return
      try {
        await withAnySignal(options.signal ? [options.signal, disconnected] : [disconnected], signal => {
          const terms = { timeout: msUntil(deadline), notAfter: msUntil(lateAt), signal }
          return client.continueCall(() => Promise.all([parts.revoke(terms), key.delete(terms)]))
        })
        return
      } catch (error) {
        if (error !== disconnected.reason) throw error
      }
    }
  }
}

/** With `AbortSignal.any`, this call would overwrite the fate of other calls in the reason of the caller's signal. */
async function withAnySignal(signals: readonly AbortSignal[], call: (signal: AbortSignal) => Promise<unknown>) {
  if (signals.length === 1) return await call(signals[0]!)
  const any = new AbortController()
  const firstAborted = () => signals.find(({ aborted }) => aborted)
  const follow = (): void => {
    if (firstAborted()) any.abort()
  }
  follow()
  for (const signal of signals) addAbortListener(signal, follow)
  try {
    return await call(any.signal)
  } catch (error) {
    throw error === any.signal.reason ? abortReason(firstAborted()!, error as Abandoned) : error
  } finally {
    for (const signal of signals) removeAbortListener(signal, follow)
  }
}
