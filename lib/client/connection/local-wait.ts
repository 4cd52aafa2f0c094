// A wait inside the client, which ends like a request: at its deadline, by its signal, or when the client is closed.
import type { StrettoError } from '../../base/errors.ts'
import { CallRequest, type ClientContext } from './requests.ts'

/** A request that sends nothing. `begin` resolves with what `wake` gets. */
export class LocalWait extends CallRequest {
  override readonly endsOnClose = true
  readonly #late: () => StrettoError

  /** @param late - Creates the error for the deadline. */
  constructor(context: ClientContext, deadline: number, late: () => StrettoError) {
    super(context, deadline)
    this.#late = late
  }

  /** It has no effect if the wait has ended. */
  wake(result?: unknown): void {
    if (this.context.requests.get(this.number) === this) this.succeed(result)
  }

  protected override wait(): void {}

  protected override transmit(): void {}

  protected override timeoutError(): StrettoError {
    return this.#late()
  }
}
