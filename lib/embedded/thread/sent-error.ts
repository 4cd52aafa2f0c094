// Carries errors between threads. An error that passes through a port loses its class and properties such as `code`.
import { isError, StrettoError } from '../../base/errors/errors.ts'
import { UsageError } from '../../base/errors/usage-error.ts'
import { OpenError } from '../../storage/log/errors.ts'

/** The classes that are preserved. The first match is used, so subclasses come before their base classes. */
const errorClasses = [OpenError, StrettoError, UsageError, TypeError, RangeError]

export interface SentError {
  /** The index in `errorClasses`, or -1 for any other class. */
  readonly classIndex: number
  readonly message: string
  readonly stack: string | undefined
  /** The enumerable properties with primitive values. */
  readonly properties: object
  readonly cause: SentError | null
}

export function toSentError(thrown: unknown): SentError {
  const error = isError(thrown) ? thrown : new Error(String(thrown))
  return {
    classIndex: errorClasses.findIndex(errorClass => error instanceof errorClass),
    message: error.message,
    stack: error.stack,
    properties: Object.fromEntries(Object.entries(error).filter(([, value]) => Object(value) !== value)),
    cause: error.cause === undefined ? null : toSentError(error.cause)
  }
}

export function fromSentError({ classIndex, message, stack, properties, cause }: SentError): Error {
  const error = new Error(message, cause === null ? undefined : { cause: fromSentError(cause) })
  Object.setPrototypeOf(error, (errorClasses[classIndex] ?? Error).prototype)
  return Object.assign(error, properties, { stack })
}
