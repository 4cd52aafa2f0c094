// Keeps the changes that one client makes to one job in the order of their calls.
//
// A transaction that has to run again after a conflict can be overtaken by a later one. Two calls that replace a job
// would then leave the data of the earlier call.
import { timeoutError } from '../../client/connection/retry-policy.ts'
import { toBinaryString } from '../../client/encoding.ts'
import type { CallOptions } from '../../client/options.ts'
import type { JobTable } from './job-table.ts'

/** Calls `change` with the remaining time, when the earlier changes of this job have ended. */
export async function inCallOrder<T>(
  { session, namespace, env }: JobTable,
  id: string,
  options: CallOptions,
  change: (options: CallOptions) => Promise<T>
): Promise<T> {
  const { contention } = session
  const { signal } = options
  // No key of a queue has this name, so the transaction in `change` never waits in the same line.
  const line = toBinaryString(namespace.toStoredKey(`calls/${id}`))
  const deadline = session.deadline(options)
  const late = () => timeoutError('not-applied', 'the time ran out behind earlier changes of the same job')
  const admission = contention.enter(line, contention.nextTicket++, deadline, late, signal)
  contention.admit(line)
  await admission
  try {
    return await change({ timeout: Math.max(1, deadline - env.now()), signal })
  } finally {
    // After a success, the line would admit several changes together.
    contention.leave(line, false)
  }
}
