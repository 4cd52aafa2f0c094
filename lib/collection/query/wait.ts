// Waits that end like any call of a client: at a deadline, by a signal, or when the client closes.
import type { StrettoError } from '../../base/errors.ts'
import { CallRequest, type ClientContext } from '../../client/connection/requests.ts'

export interface WaitLimits {
  /** In milliseconds of the Env's clock; Infinity for none. */
  readonly deadline: number
  readonly signal: AbortSignal | undefined
}

/** A request that sends nothing. */
class Wait extends CallRequest {
  override readonly endsOnClose = true
  hasEnded = false

  finish(result?: unknown): void {
    this.succeed(result)
  }

  override end(): void {
    this.hasEnded = true
    super.end()
  }

  protected override get fate(): null {
    return null
  }

  protected override wait(): void {}

  protected override transmit(): void {}
}

/** Waits for `work`, which can ask whether anybody still does. */
export function waitFor<T>(
  context: ClientContext,
  { deadline, signal }: WaitLimits,
  work: (isWanted: () => boolean) => Promise<T>
): Promise<T> {
  const wait = new Wait(context, deadline)
  const ended = wait.begin(signal)
  work(() => !wait.hasEnded).then(
    result => wait.finish(result),
    (error: StrettoError) => wait.endWith(() => error)
  )
  return ended
}

export function pause(context: ClientContext, { deadline, signal }: WaitLimits, ms: number): Promise<void> {
  const wait = new Wait(context, deadline)
  return wait.begin(signal).finally(context.env.after(ms, () => wait.finish()))
}

/** The pause before a query is sent again, after this many pauses. */
export function backoffMs(pauses: number): number {
  return Math.min(250, 5 * 2 ** pauses)
}
