// The error with which an application's command or query says no.
import { isError } from '../../base/errors/errors.ts'

/**
 * The error of a call that the machine has refused: with `refuse`, or in a `jsonMachine` by throwing this error.
 * The command has changed nothing.
 *
 * @example
 * const httpStatusOf = (error: unknown) => (error instanceof Refusal ? 409 : 500)
 */
export class Refusal<Code extends string = string, Data = unknown> extends Error {
  override readonly name = 'Refusal'
  /** A refused command is never applied. */
  readonly fate = 'not-applied'
  /** The application's own code. */
  readonly code: Code
  /** What the machine has passed as data. A retry after a lost answer can lack data of more than about 200 bytes. */
  readonly data: Data

  constructor(code: Code, message: string = code, data?: Data) {
    super(message)
    if (!isRefusalCode(code)) throw new TypeError('the code of a refusal must be one word, such as SOLD_OUT')
    this.code = code
    this.data = data as Data
  }

  /**
   * An application can hold several copies of this package, for example after a hot reload.
   * @internal
   */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
    return Object.hasOwn(this, Symbol.hasInstance) && isError(value) && value.name === 'Refusal' && 'fate' in value
  }
}

export function isRefusalCode(code: unknown): code is string {
  return typeof code === 'string' && /^\w{1,64}$/.test(code)
}

/** The `isRefusal` of both kinds of client, whose own types narrow the error. */
export function isRefusal(error: unknown, code?: PropertyKey): error is never {
  return error instanceof Refusal && (code ?? error.code) === error.code
}
