// Errors that the user can fix: printed in one line on stderr without a stack trace, exit code 2.
import { isError, StrettoError } from './errors.ts'
import { shortenQuotations, stringOfThrown } from './message-text.ts'
import { optionError, optionText, type TextPart } from './option-text.ts'

/**
 * Invalid input or configuration. The message says in one line what is wrong and how to fix it.
 *
 * @example
 * await startStore(options).catch(error => {
 *   if (error instanceof UsageError && error.code === 'EADDRINUSE') console.error('choose another port')
 *   throw error
 * })
 */
export class UsageError extends Error {
  override readonly name = 'UsageError'
  /**
   * `BAD_REQUEST` for an invalid option, `ALREADY_STARTED` if this process runs another node on the data directory, or
   * the code with which the system has refused an address or a path, such as `EADDRINUSE`.
   */
  readonly code: string

  constructor(message?: string, options?: { readonly cause?: unknown; readonly code?: string }) {
    super(message && shortenQuotations(message), options)
    this.code = options?.code ?? 'BAD_REQUEST'
  }
}

/** The tag for a UsageError whose message names options of a node: see `option-text.ts`. */
export function usageError(literals: TemplateStringsArray, ...values: readonly TextPart[]): UsageError {
  return optionError(optionText(literals, ...values), message => new UsageError(message))
}

/** Returns the message of any thrown value as one line. A value that the message quotes may contain line breaks. */
export function errorText(error: unknown): string {
  const text = shortenQuotations(isError(error) ? error.message : stringOfThrown(error))
  if (error instanceof UsageError || error instanceof StrettoError) return text.replaceAll(/\r?\n/g, '\\n')
  return text.split('\n', 1)[0]!
}

/** The `code` of a system error or a StrettoError. */
export function systemErrorCode(error: unknown): string | undefined {
  return isError(error) && 'code' in error && typeof error.code === 'string' ? error.code : undefined
}
