// Checks the permissions of a login's writes on the leader, before it proposes them.
//
// While users are disabled, replicas apply every record without a check, and the logs of all releases rely on that. So
// a record that might be applied in that state must not enter the log unless its user may send it.
import { StrettoError } from '../../../base/errors/errors.ts'
import type { Command } from '../../../protocol/kv/commands.ts'
import type { Caller } from '../../../protocol/record.ts'
import { commandRefusal } from '../commands/command-table.ts'
import type { StateTable } from '../table/state-table.ts'
import { firstRefusal, refusalError } from './refusals.ts'

/** Returns the error for a record that must not be proposed, or null. `time` is cluster time in milliseconds. */
export type ProposalGuard = (
  commands: readonly Command[],
  caller: Caller,
  time: number,
  isCaughtUp: boolean
) => StrettoError | null

const usersOutdated = new StrettoError('UNAVAILABLE', 'the leader cannot verify the login yet', {
  fate: 'not-applied',
  retryAfterMs: 20
})

export function guardProposals(table: StateTable): ProposalGuard {
  /** Such a command may be in the log ahead of the record while the state still has users enabled. */
  let hasSeenDisable = false
  return (commands, caller, time, isCaughtUp) => {
    const { auth } = table
    hasSeenDisable ||= commands.some(command => command.op === 'auth' && command.change.verb === 'disable')
    if (auth.enabled && isCaughtUp && !hasSeenDisable) return null
    // A new leader may not have applied a revocation that its predecessor has acknowledged.
    if (!auth.enabled && !isCaughtUp) return usersOutdated
    if (!auth.restricts(caller)) return null
    const rights = auth.rightsOf(caller, time)
    const refusal = firstRefusal(commands, command => commandRefusal(rights, command, table))
    if (refusal === null) return null
    if (!isCaughtUp) return usersOutdated
    const lacksFirstRole = !auth.enabled && rights.user !== null && rights.roles.length === 0
    return refusalError(
      rights,
      lacksFirstRole ? `${refusal}; it has no role, so grant it one without a login` : refusal
    )
  }
}
