// A history: the calls of all clients and their results in order. The consistency checks run on it.
import { assert } from '../../base/assert.ts'
import { StrettoError } from '../../base/errors/errors.ts'

/**
 * `ok`: it took effect between its call and its answer. `fail`: it did not and will not take effect. `info`: unknown,
 * or not answered yet: it may take effect once at any time after the call, or never.
 */
export type OperationOutcome = 'ok' | 'fail' | 'info'

/** A call with input `I` and its result `O`, which is never undefined. */
export class HistoryOperation<I, O> {
  /** Name of the client, only for messages. */
  readonly process: string | number
  readonly input: I
  /** Position of the call among all calls and answers of the history. */
  readonly invoked: number
  /** Position of the answer; infinite if there is none or the outcome is unknown. */
  ended = Number.POSITIVE_INFINITY
  outcome: OperationOutcome = 'info'
  /** Only set for `ok`. */
  output: O | undefined = undefined
  /** The search tries operations with smaller hints first, for example by revision. It does not affect the result. */
  hint: number | undefined = undefined
  /** Time of the call, only for messages. */
  readonly invokedTime: number
  endedTime: number | undefined = undefined

  constructor(process: string | number, input: I, invoked: number, invokedTime: number) {
    this.process = process
    this.input = input
    this.invoked = invoked
    this.invokedTime = invokedTime
  }
}

/** Records operations as they happen. Each ends at most once; one without an end has an unknown outcome. */
export class History<I, O> {
  readonly #operations: HistoryOperation<I, O>[] = []
  #positions = 0

  /** In the order of the calls. */
  get operations(): readonly HistoryOperation<I, O>[] {
    return this.#operations
  }

  /** Records a call that begins now. End it with `ok`, `fail` or `info`. */
  invoke(process: string | number, input: I, time: number): HistoryOperation<I, O> {
    const operation = new HistoryOperation<I, O>(process, input, this.#positions++, time)
    this.#operations.push(operation)
    return operation
  }

  /** The operation took effect. */
  ok(operation: HistoryOperation<I, O>, output: O, time: number, hint?: number): void {
    assert(output !== undefined, 'an answer is never undefined')
    this.#end(operation, 'ok', time)
    operation.ended = this.#positions++
    operation.output = output
    operation.hint = hint
  }

  /** The operation did not and will not take effect. */
  fail(operation: HistoryOperation<I, O>, time: number): void {
    this.#end(operation, 'fail', time)
    operation.ended = this.#positions++
  }

  /** The outcome will never be known. */
  info(operation: HistoryOperation<I, O>, time: number): void {
    this.#end(operation, 'info', time)
  }

  /**
   * Ends an operation whose call was rejected. Throws any error but a StrettoError, which says whether it took effect.
   */
  rejected(operation: HistoryOperation<I, O>, error: unknown, time: number): void {
    if (!(error instanceof StrettoError)) throw error
    if (error.fate === 'unknown') this.info(operation, time)
    else this.fail(operation, time)
  }

  #end(operation: HistoryOperation<I, O>, outcome: OperationOutcome, time: number): void {
    assert(operation.endedTime === undefined, 'an operation ends once')
    operation.outcome = outcome
    operation.endedTime = time
  }
}
