// Explains why a leader does not know an administrative command.
import { isUnknownAdministration } from '../../../lib/machine/administration.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'

/** Throws any other error unchanged. */
export function explainOlderLeader(error: unknown): never {
  if (!isUnknownAdministration(error)) throw error
  throw new CommandError(exitCode.failed, 'the leader runs stretto 0.8.0, which cannot do this: upgrade all members')
}
