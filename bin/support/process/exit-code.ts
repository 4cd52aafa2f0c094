// Maps a thrown error to the exit code and the one-line message of a command.
import { type ErrorCode, StrettoError } from '../../../lib/base/errors/errors.ts'
import { errorText, systemErrorCode, UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { PutResult } from '../../../lib/client/results.ts'
import { OpenError } from '../../../lib/storage/log/errors.ts'

export const exitCode = {
  done: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  conditionFailed: 4,
  unavailable: 5,
  unknownOutcome: 6,
  permission: 7,
  dataVanished: 8,
  interrupted: 130
} as const

/** Ends a command with this exit code and message; an empty message prints nothing. */
export class CommandError extends Error {
  override readonly name = 'CommandError'
  readonly exitCode: number

  constructor(exitCode: number, line: string) {
    super(line)
    this.exitCode = exitCode
  }
}

/** Its message is never shortened, because it comes from the user's own program. */
export class VerbatimError extends CommandError {}

const exitOfCode: Readonly<Partial<Record<ErrorCode, number>>> = {
  CONDITION_FAILED: exitCode.conditionFailed,
  FENCED: exitCode.conditionFailed,
  LOCK_LOST: exitCode.conditionFailed,
  LEASE_NOT_FOUND: exitCode.notFound,
  NOT_LEADER: exitCode.unavailable,
  OVERLOADED: exitCode.unavailable,
  TIMED_OUT: exitCode.unavailable,
  UNAVAILABLE: exitCode.unavailable,
  STOPPED: exitCode.unavailable,
  UNAUTHENTICATED: exitCode.permission,
  PERMISSION_DENIED: exitCode.permission
}

/** The exit code for any thrown value. An unknown outcome has priority over the error code. */
export function exitCodeOf(error: unknown): number {
  if (error instanceof UsageError) return exitCode.usage
  if (error instanceof CommandError) return error.exitCode
  if (!(error instanceof StrettoError)) return exitCode.failed
  if (error.fate === 'unknown') return exitCode.unknownOutcome
  return exitOfCode[error.code] ?? exitCode.failed
}

/**
 * For writes that print the previous entry. The cluster does not keep a large response for a retry
 * after a lost connection.
 * @throws CommandError if the write was applied, but its response got lost
 */
export function refuseLostResponse({ revision, resultGone }: PutResult<unknown>): void {
  if (resultGone !== true) return
  const hint = `read the previous entry with 'stretto get KEY --at-revision ${revision - 1}'`
  throw new CommandError(exitCode.unknownOutcome, `applied at revision ${revision}, but the response was lost: ${hint}`)
}

/**
 * The message for any thrown value. For a write with an unknown outcome it says that the write may have been applied.
 */
export function errorLine(error: unknown): string {
  if (error instanceof VerbatimError) return error.message
  // A data directory that cannot be opened concerns no write, whatever fate its error code implies.
  if (error instanceof StrettoError && error.fate === 'unknown' && !(error instanceof OpenError)) {
    const operation = error.operationId === undefined ? '' : ` (operation ${error.operationId})`
    const [cause, outcome] = [errorText(error), 'the write may have been applied']
    return (cause.includes(outcome) ? cause : `${cause}; ${outcome}`) + operation
  }
  const text = plainFileError(errorText(error))
  if (systemErrorCode(error) === 'ENOSPC') return `${text}: free disk space and retry`
  const isNodeDown = error instanceof StrettoError && text.includes('ECONNREFUSED')
  return isNodeDown ? `${text}: start a node there, or name others with --endpoints` : text
}

/** Adds to the message of an error, and keeps its exit code. */
export function withAdvice(error: unknown, advice: string): CommandError {
  return new CommandError(exitCodeOf(error), `${errorLine(error)}; ${advice}`)
}

/** Node writes `ENOENT: no such file or directory, open 'x'`. */
function plainFileError(text: string): string {
  return text.replace(/^[A-Z]+: (.+), (\w+) ('.+')$/, 'cannot $2 $3: $1')
}
