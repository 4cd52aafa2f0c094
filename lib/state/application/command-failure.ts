// Decides what the caller learns of a command for which `apply` of a deterministic machine has thrown.
//
// The status and the answer are hashed, so they depend only on the type of the error. Its text is only in the reason.
import { type ErrorCode, isError, numberOfCode, StrettoError } from '../../base/errors/errors.ts'
import { stringOfThrown, textOfThrown } from '../../base/errors/message-text.ts'
import { interruptedPrefix, type Outcome, resultInterrupted } from '../../protocol/command-result.ts'

export type Failure = Required<Pick<Outcome, 'status' | 'answer' | 'reason'>>

const reasonLengthMax = 1_000

/**
 * JavaScript throws these errors for mistakes in a program. A SyntaxError is not among them, because a machine with
 * bytes throws one when it parses a malformed command.
 */
const bugNames: ReadonlySet<string> = new Set([
  'TypeError',
  'ReferenceError',
  'RangeError',
  'URIError',
  'AssertionError'
])

export function isLikelyBug(thrown: unknown): thrown is Error {
  return isError(thrown) && bugNames.has(thrown.name)
}

/** The code with which an error of `apply` is stored. */
export function codeOfThrown(thrown: unknown): ErrorCode {
  return thrown instanceof StrettoError ? thrown.code : 'BAD_REQUEST'
}

/** Every failure before the switch. A code of the application has the status 0, which `replyStatusOf` corrects. */
export function formerFailureOf(thrown: unknown): Failure {
  const code = codeOfThrown(thrown)
  const reason = textOfThrown(thrown) || `not applied: the state machine returned ${textOfThrown(code)}`
  return { status: numberOfCode(code), answer: null, reason: reason.slice(0, reasonLengthMax) }
}

/** The command has changed nothing. */
export function cleanFailureOf(thrown: unknown): Failure {
  const failure = formerFailureOf(thrown)
  return failure.status === 0 ? { ...failure, status: numberOfCode('BAD_REQUEST') } : failure
}

/** The command has ended in the middle, and nothing undoes its changes. */
export function interruptionOf(thrown: unknown, reason = interruptedPrefix + stringOfThrown(thrown)): Failure {
  return { ...resultInterrupted, reason: reason.slice(0, reasonLengthMax) }
}

/** A machine throws this to state its failure itself. The `cause` is what the application has thrown. */
export class StatedFailure extends Error {
  override readonly name = 'StatedFailure'
  readonly failure: Failure

  constructor(failure: Failure, cause: unknown) {
    super(textOfThrown(cause), { cause })
    this.failure = failure
  }
}

/** After a hot reload, the machine can come from another copy of this package. */
export function isStatedFailure(thrown: unknown): thrown is StatedFailure {
  return isError(thrown) && thrown.name === 'StatedFailure'
}
