// The one error of a flush that does not end the node.
import { StrettoError } from '../base/errors/errors.ts'
import { textOfThrown } from '../base/errors/message-text.ts'

/**
 * A machine in memory has not saved its state. That state is intact and the log has all commands, so the node keeps
 * serving. The error has only the message of its cause, whose other fields may contain parts of the state.
 */
export class FailedSave extends StrettoError {
  constructor(cause: unknown) {
    const text = `the machine cannot save its state, so the log grows and backups fail: ${textOfThrown(cause)}`
    super('UNAVAILABLE', text, { fate: 'not-applied' })
  }
}
