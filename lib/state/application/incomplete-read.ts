// The two ways in which a read of a machine's rows can end early.
import { isLostSector, readAttemptsMax } from '../../base/errors/error-causes.ts'
import { StrettoError } from '../../base/errors/errors.ts'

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

/** Returns the error with which applying the log ends after this many failed reads, or null if it tries again. */
export function finalErrorOf({ error }: FailedRead, attempts: number): StrettoError | null {
  if (error.code !== 'CORRUPT' && attempts < readAttemptsMax) return null
  // Another member has what is in a sector that the disk refuses for good.
  return isLostSector(error) ? new StrettoError('CORRUPT', error.message, { cause: error }) : error
}
