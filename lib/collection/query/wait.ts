// Waits that end like any call of a client: at a deadline, by a signal, or when the client closes.
import type { StrettoError } from '../../base/errors/errors.ts'
import { LocalWait } from '../../client/connection/local-wait.ts'
import type { ClientContext } from '../../client/connection/requests.ts'

export interface WaitLimits {
  /** In milliseconds of the Env's clock; Infinity for none. */
  readonly deadline: number
  readonly signal: AbortSignal | undefined
}

/** Waits for `work`, which can ask whether anybody still does. */
export function waitFor<T>(
  context: ClientContext,
  { deadline, signal }: WaitLimits,
  work: (isWanted: () => boolean) => Promise<T>
): Promise<T> {
  const wait = new LocalWait(context, deadline, { isRead: true })
  const ended = wait.begin(signal)
  work(() => wait.isPending).then(
    result => wait.wake(result),
    (error: StrettoError) => wait.endWith(() => error)
  )
  return ended
}

export function pause(context: ClientContext, { deadline, signal }: WaitLimits, ms: number): Promise<void> {
  const wait = new LocalWait(context, deadline, { isRead: true })
  return wait.begin(signal).finally(context.env.after(ms, () => wait.wake()))
}

/** The pause before a query is sent again, after this many pauses. */
export function backoffMs(pauses: number): number {
  return Math.min(250, 5 * 2 ** pauses)
}
