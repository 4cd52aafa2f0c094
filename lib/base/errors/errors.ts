// The errors that callers see, each with a stable code and the fate of the operation.
//
// In a distributed system a failed call may still have taken effect: the write was committed, but its answer was lost.
// The code says what went wrong, and the fate says whether that can be the case. After `not-applied`, the caller can
// safely try again. After `unknown`, it first resolves the operation id, unless the write is idempotent.
//
// The code that raises an error knows best how far the request got, so it states the fate. For codes that can end a
// request at any stage, the default is `unknown`: a wrong `unknown` costs a lookup, whereas a wrong `not-applied` can
// apply a write twice.
import { deepenStacks } from './stack-depth.ts'

/** `not-applied`: the operation has no effect and never will. `unknown`: it may have been applied, or may still be. */
export type Fate = 'not-applied' | 'unknown'

/** The kind of an error. The manual has a table of all codes. */
export type ErrorCode =
  | 'NOT_LEADER'
  | 'OVERLOADED'
  | 'TIMED_OUT'
  | 'UNAVAILABLE'
  | 'SESSION_EXPIRED'
  | 'CONDITION_FAILED'
  | 'COMPACTED'
  | 'FUTURE_REVISION'
  | 'TOO_LARGE'
  | 'BAD_REQUEST'
  | 'UNAUTHENTICATED'
  | 'PERMISSION_DENIED'
  | 'LEASE_NOT_FOUND'
  | 'LOCK_LOST'
  | 'FENCED'
  | 'NO_SPACE'
  | 'STOPPED'
  | 'CORRUPT'
  | 'QUOTA_EXCEEDED'

/** All error codes, in the order of their numbers on the wire and on disk. 0 means "applied". New ones come last. */
export const errorCodes: readonly ErrorCode[] = [
  'NOT_LEADER',
  'OVERLOADED',
  'TIMED_OUT',
  'UNAVAILABLE',
  'SESSION_EXPIRED',
  'CONDITION_FAILED',
  'COMPACTED',
  'FUTURE_REVISION',
  'TOO_LARGE',
  'BAD_REQUEST',
  'UNAUTHENTICATED',
  'PERMISSION_DENIED',
  'LEASE_NOT_FOUND',
  'LOCK_LOST',
  'FENCED',
  'NO_SPACE',
  'STOPPED',
  'CORRUPT',
  'QUOTA_EXCEEDED'
]

/** The number of `code` on the wire and on disk: 1 or more. */
export function numberOfCode(code: ErrorCode): number {
  return errorCodes.indexOf(code) + 1
}

/** The code with this number, or `UNAVAILABLE` for one that a newer release has added. */
export function codeOfNumber(number: number): ErrorCode {
  return errorCodes[number - 1] ?? 'UNAVAILABLE'
}

export const retryableCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'NOT_LEADER',
  'OVERLOADED',
  'TIMED_OUT',
  'UNAVAILABLE',
  'NO_SPACE',
  'STOPPED'
])

/** Codes that can end a request at any stage. The others occur before it is accepted, or in work without an outcome. */
const codesOfUnknownFate: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'NOT_LEADER',
  'TIMED_OUT',
  'UNAVAILABLE',
  'SESSION_EXPIRED',
  'STOPPED'
])

/**
 * The cause of an error, where its code has several.
 *
 * - `no-leader`: the node that was asked knows no leader.
 * - `read-shed`: an overloaded node has given up a long read.
 * - `bad-cursor`: the cursor of a page is malformed, or belongs to another index.
 * - `bad-value`: a value or a bound in the query of an index is invalid.
 * - `not-unique`: two records have, or would have, the same values in a unique index.
 * - `oversized-record`: the index entries of a written record would exceed their limits.
 * - `too-many-entries`: a write would change too many index entries.
 * - `invalid-date`: a written record has another value where an index needs a date.
 * - `index-building`: the call needs an index that is still being built, for example to rule out a duplicate.
 * - `index-failed`: the query needs an index in memory that has failed on all voters that have answered.
 * - `machine-version`: the cluster cannot yet raise its machine version for this call.
 * - `older-release`: a member runs a release that does not support this call.
 * - `invalid-input`: the input of a defined machine's command or query fails its schema, or cannot be sent.
 * - `unknown-name`: the release on the node has no such command or query.
 * - `rule-failed`: the command or query has a bug, which the node has logged; or `apply` of a `jsonMachine` has thrown
 *   an error that is no `Refusal`.
 * - `rule-suspended`: the command or query has blocked a node, which refuses it for a while.
 * - `result-gone`: the command was applied, but its result is lost.
 * - `key-reused`: the idempotency key has succeeded with another command or input.
 */
export type ErrorReason =
  | 'no-leader'
  | 'read-shed'
  | 'bad-cursor'
  | 'bad-value'
  | 'not-unique'
  | 'oversized-record'
  | 'too-many-entries'
  | 'invalid-date'
  | 'index-building'
  | 'index-failed'
  | 'machine-version'
  | 'older-release'
  | 'invalid-input'
  | 'unknown-name'
  | 'rule-failed'
  | 'rule-suspended'
  | 'result-gone'
  | 'key-reused'

export interface ErrorDetails {
  /** The fate of the operation. It defaults to `unknown` for codes that can end a request at any stage. */
  readonly fate?: Fate
  /** Identifies the write for `resolve`. */
  readonly operationId?: string | undefined
  /** Milliseconds after which a retry may succeed. */
  readonly retryAfterMs?: number
  /** The cause, if applications need to distinguish it from other causes of the same code. */
  readonly reason?: ErrorReason | undefined
  /** With the reason `not-unique`: the fields of the index. With `invalid-date`: the field of the date. */
  readonly fields?: readonly string[]
  /** The entry that failed a condition; null if the key is absent. */
  readonly current?: unknown
  readonly cause?: unknown
}

/** Recognizes errors from other realms too, such as an iframe or a test sandbox, where `instanceof` fails. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]'
}

/**
 * The error of every rejected call: a stable `code`, a readable message, and the `fate` of the operation.
 *
 * @example
 * try {
 *   await db.put('greeting', 'hello')
 * } catch (error) {
 *   if (!(error instanceof StrettoError) || error.fate === 'unknown') throw error
 *   console.log(`nothing was written: ${error.code}`)
 * }
 */
export class StrettoError extends Error {
  override readonly name = 'StrettoError'
  /** The kind of the error. It is stable, unlike the message. */
  readonly code: ErrorCode
  /** Whether the operation may have been applied. */
  readonly fate: Fate
  /** Whether the same call can succeed later. Check `fate` before you repeat a write. */
  readonly retryable: boolean
  /** Identifies the write for `resolve`. */
  readonly operationId?: string
  /** Milliseconds after which a retry may succeed. */
  readonly retryAfterMs?: number
  /** The cause, where the code has several. */
  readonly reason?: ErrorReason
  /** With the reason `not-unique`: the fields of the index. With `invalid-date`: the field of the date. */
  declare readonly fields?: readonly string[]
  /** The entry that failed a condition; null if the key is absent. */
  readonly current?: unknown
  /** What an application's machine has answered to the command that it has refused. @internal */
  declare readonly answer?: Uint8Array

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    const restoreStacks = code === 'BAD_REQUEST' || code === 'TOO_LARGE' ? deepenStacks() : null
    super(message, details.cause === undefined ? undefined : { cause: details.cause })
    restoreStacks?.()
    this.code = code
    this.fate = details.fate ?? (codesOfUnknownFate.has(code) ? 'unknown' : 'not-applied')
    this.retryable = retryableCodes.has(code)
    if (details.operationId !== undefined) this.operationId = details.operationId
    if (details.retryAfterMs !== undefined) this.retryAfterMs = details.retryAfterMs
    if (details.reason !== undefined) this.reason = details.reason
    if (details.fields !== undefined) this.fields = details.fields
    if (details.current !== undefined) this.current = details.current
  }

  /**
   * An application can hold several copies of this package, for example a bundled one.
   * Each recognizes the errors of the others.
   * @internal
   */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
    // Subclasses are not matched by name. The class is not named here, because bundlers would then rename it.
    return Object.hasOwn(this, Symbol.hasInstance) && isError(value) && value.name === 'StrettoError'
  }
}

/**
 * Narrows a caught error. A StrettoError is an answer for the caller; any other error is a bug and is rethrown.
 * @throws whatever is not a StrettoError
 */
export function asStrettoError(error: unknown): StrettoError {
  if (error instanceof StrettoError) return error
  throw error
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): boolean {
  return error instanceof StrettoError && codes.includes(error.code)
}

/** @throws StrettoError BAD_REQUEST */
export function refuseInput(text: string, details?: ErrorDetails): never {
  throw new StrettoError('BAD_REQUEST', text, details)
}

/** Runs a check of input, and gives its refusals a reason. */
export function withReason<T>(reason: ErrorReason, check: () => T): T {
  try {
    return check()
  } catch (error) {
    throw Object.assign(asStrettoError(error), { reason })
  }
}
