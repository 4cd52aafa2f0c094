// A member that was removed from its cluster leaves a file in its data directory, so that it is not
// restarted endlessly.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StrettoError } from '../../base/errors/errors.ts'
import { UsageError, usageError } from '../../base/errors/usage-error.ts'
import { CommittedEntriesLost } from '../../raft/log-state.ts'
import { OpenError } from '../../storage/log/errors.ts'

/** The unit in deploy/systemd looks for this file, too. */
const markOf = (dataDir: string): string => join(dataDir, 'removed')

/** @param reason - Why it must not start again, if it was not removed by an operator. */
export function markRemoved(dataDir: string, reason = ''): void {
  try {
    writeFileSync(markOf(dataDir), reason, { mode: 0o600 })
  } catch {
    // The next start then asks the cluster, and ends in the same way.
  }
}

/** The error for the directory of a removed member; null for any other. */
export function removedMemberError(dataDir: string): UsageError | null {
  if (!existsSync(markOf(dataDir))) return null
  const reason = readFileSync(markOf(dataDir), 'utf8')
  if (reason !== '') return new UsageError(reason)
  return usageError`this node was removed from its cluster: delete ${dataDir}, and start it with --join to join again`
}

/**
 * The error with which a node ends. If its cluster has lost entries that this node still has, it keeps them and
 * does not start again.
 */
export function errorAtEnd(dataDir: string, error: Error): Error {
  const hasDiverged = error instanceof OpenError && error.fault === 'diverged'
  if (!hasDiverged && !(error instanceof CommittedEntriesLost)) return error
  const finding = 'the cluster has lost entries that this node has: other members have run on older data directories'
  const advice =
    'take them from a new cluster that stretto recover creates from it, and replace this member (members replace)'
  const text = `${finding}. Keep ${dataDir}: ${advice}`
  markRemoved(dataDir, text)
  return new StrettoError('CORRUPT', text, { cause: error })
}
