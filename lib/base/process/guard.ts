// Confines errors in code that must not end the process: handlers of untrusted bytes, and functions of the application.
//
// Such code can fail in two ways, by throwing and by returning a promise that rejects. TypeScript accepts an async
// function wherever the result is ignored, so both ways are always handled, and in the same manner.
import { isError } from '../errors/errors.ts'
import { stringOfThrown } from '../errors/message-text.ts'
import { printable } from '../errors/printable.ts'

/** Receives what a function has thrown, or the reason of its rejection. It must not fail itself. */
type FailureReport = (error: unknown) => void

/** Whether a function has returned a promise. If it has, `report` gets its rejection, which would end the process. */
export function catchRejection(result: unknown, report: FailureReport): result is PromiseLike<unknown> {
  if (typeof (result as Partial<PromiseLike<unknown>> | null | undefined)?.then !== 'function') return false
  Promise.resolve(result).catch(report)
  return true
}

/** Calls a function whose result is not needed. If it throws or its promise rejects, `report` gets the error. */
export function callGuarded(call: () => unknown, report: FailureReport): void {
  try {
    catchRejection(call(), report)
  } catch (error) {
    report(error)
  }
}

/**
 * The report for a function of the application whose failure no call can return: it prints the error.
 *
 * @param name - Names the function, such as `the listener of 'leader'`.
 */
export function printFailureOf(name: string): FailureReport {
  // The application may have replaced the console, too. There is nowhere left to report that to.
  return error =>
    callGuarded(
      () => console.error('%s', `stretto: ${name} has failed:`, printable(error)),
      () => {}
    )
}

/** Receives an error that no handler expected. */
export type FaultReport = (error: Error) => void

/**
 * Runs `handle`. If it throws, or its promise rejects: reports the error and calls `end`, which closes the connection.
 */
export type Guard = (handle: () => unknown, end: () => void) => void

/** For a program that is to end with such an error, as tests are. */
export const unguarded = (handle: () => unknown): void => void handle()

export function createGuard(report: FaultReport): Guard {
  return (handle, end) =>
    callGuarded(handle, error => {
      report(isError(error) ? error : new Error(stringOfThrown(error)))
      end()
    })
}
