// Waits that end like any call of a client: at a deadline, by a signal, or when the client closes.
import type { StrettoError } from '../../base/errors/errors.ts'
import { LocalWait, type WaitLimits } from '../../client/connection/local-wait.ts'
import type { ClientContext } from '../../client/connection/requests.ts'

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

/** The pause before a build is asked for again. It grows by an eighth, so a caller waits only that much too long. */
export function pollPauseMs(earlierPauses: number): number {
  return Math.min(250, 5 * 1.125 ** earlierPauses)
}
