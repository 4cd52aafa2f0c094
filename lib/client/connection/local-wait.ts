// A wait inside the client, which ends like a request: at its deadline, by its signal, or when the client is closed.
import type { Fate, StrettoError } from '../../base/errors/errors.ts'
import { CallRequest, type ClientContext } from './requests.ts'

interface LocalWaitOptions {
  /** Creates the error for the deadline. By default it is that of any request. */
  readonly late?: () => StrettoError
  /** The timeout of a read has no fate. */
  readonly isRead?: boolean
}

/** A request that sends nothing. `begin` resolves with what `wake` gets. */
export class LocalWait extends CallRequest {
  override readonly endsOnClose = true
  readonly #options: LocalWaitOptions

  constructor(context: ClientContext, deadline: number, options: LocalWaitOptions = {}) {
    super(context, deadline)
    this.#options = options
  }

  /** The wait has begun, and has not ended. */
  get isPending(): boolean {
    return this.context.requests.get(this.number) === this
  }

  /** It has no effect if the wait has ended. */
  wake(result?: unknown): void {
    if (this.isPending) this.succeed(result)
  }

  protected override get fate(): Fate | null {
    return this.#options.isRead === true ? null : super.fate
  }

  protected override wait(): void {}

  protected override transmit(): void {}

  protected override timeoutError(): StrettoError {
    return this.#options.late?.() ?? super.timeoutError()
  }
}

/** Resolves with undefined at its deadline. */
export class Delay extends LocalWait {
  override expire(): void {
    this.wake()
  }
}

export interface WaitLimits {
  /** In milliseconds of the Env's clock; Infinity for none. */
  readonly deadline: number
  readonly signal: AbortSignal | undefined
}

export function pause(context: ClientContext, { deadline, signal }: WaitLimits, ms: number): Promise<void> {
  const wait = new LocalWait(context, deadline, { isRead: true })
  return wait.begin(signal).finally(context.env.after(ms, () => wait.wake()))
}
