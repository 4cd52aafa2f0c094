// The two ways in which a read of a machine's rows can end early.
import type { StrettoError } from '../../base/errors/errors.ts'

/** The call that was reading has changed nothing, and can run again. The error is no mistake of the application. */
export abstract class IncompleteRead extends Error {}

/** A scan has passed too many deleted rows for one turn. The next run of the call gets further. */
export class InterruptedRead extends IncompleteRead {
  constructor() {
    super('the read continues in the next turn')
  }
}

/** The storage cannot read a row. */
export class FailedRead extends IncompleteRead {
  readonly error: StrettoError

  constructor(error: StrettoError) {
    super(error.message)
    this.error = error
  }
}
