// What the answer of a transaction says about its comparisons. That holds no data, so anyone who may learn the status
// of a write may learn it too.
import { type MsgpackValue, unpack } from '../msgpack.ts'

export const txnSummary = {
  /** The comparisons held, the answer is a long one, or the command is no transaction. */
  held: 0,
  failed: 1,
  /** The second branch begins with a transaction that has failed too. Clients repeat their guards there. */
  guardsFailed: 2
} as const

/** Returns a value of `txnSummary`. @throws StrettoError BAD_REQUEST for a malformed answer */
export function summarizeTxn(answer: Uint8Array): number {
  const responses = responsesAfterFailure(unpack(answer))
  if (responses === null) return txnSummary.held
  return responsesAfterFailure(responses[0])?.length === 0 ? txnSummary.guardsFailed : txnSummary.failed
}

function responsesAfterFailure(answer: MsgpackValue | undefined): readonly MsgpackValue[] | null {
  const [succeeded, responses] = Array.isArray(answer) ? (answer as readonly MsgpackValue[]) : []
  return succeeded === 0 && Array.isArray(responses) ? (responses as readonly MsgpackValue[]) : null
}
