// Rejects a log of another kind of state machine. Otherwise every command would be refused, leaving an empty state.
import { StrettoError } from '../base/errors/errors.ts'
import { type CommandOwner, ownerOfCommands } from '../protocol/record.ts'

const ownerNames = { application: "an application's own state machine", 'key-value': 'the key-value store' }

/** Null for commands of `own`, and for malformed ones. `commands`: of a record in the log. */
export function foreignCommandsError(commands: Uint8Array, own: CommandOwner): StrettoError | null {
  const owner = ownerOfCommands(commands)
  if (owner === null || owner === own) return null
  return new StrettoError('BAD_REQUEST', `the log belongs to ${ownerNames[owner]}: use the program that has written it`)
}
