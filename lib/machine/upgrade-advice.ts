// A node of 0.17.0 refuses callers, histories and corrections in words that name neither the cause nor the remedy.
import { StrettoError } from '../base/errors/errors.ts'

/** Only a node that does not know the form of a call can say this to `machineClient`. */
const unknownCallPattern = /of defineMachine with machineClient$|^this node has no administrative call/

export function withUpgradeAdvice(error: unknown): unknown {
  if (!(error instanceof StrettoError) || error.code !== 'BAD_REQUEST') return error
  if (!unknownCallPattern.test(error.message)) return error
  const text = 'the node that has answered knows no callers, histories or corrections: upgrade all nodes to 0.18.0'
  return new StrettoError('BAD_REQUEST', text)
}
