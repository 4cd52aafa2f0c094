// Decides whether a command that the cluster has executed has also done what its call was asked to do.
//
// For a node, a transaction is executed whether or not its comparisons hold. Only the caller knows whether a failed
// comparison is a result, as for `txn`, or a lost attempt, as for `transact`. So the operation id names the condition,
// and any process can check it. A branch that makes the node refuse the command would count against the limits of the
// transaction.
import type { CommandResult } from '../../protocol/command-result.ts'
import { summarizeTxn, txnSummary } from '../../protocol/kv/txn-summary.ts'
import { unpackResult } from '../results.ts'
import { hasTtl } from './separate-ttls.ts'

export type SuccessCondition =
  /** All comparisons of the transaction hold. It has no operations for the other case. */
  | 'comparisons'
  /** The guards of `txn/send-txn.ts` hold, so that one of the caller's branches runs. */
  | 'guards'
  /** The renewed lease exists. */
  | 'lease'
  /** The renewed lease has this ttl in milliseconds. */
  | `ttl${number}`
  /** The caller holds a lock, a permit or a leadership. A failed call never does, because it gives up its place. */
  | 'acquisition'

export function isSuccessCondition(text: string): text is SuccessCondition {
  return /^(comparisons|guards|lease|ttl\d+|acquisition)$/.test(text)
}

/**
 * Returns null if the result does not tell.
 * @param isOwn - This client has sent the write, so no node withholds its answer.
 */
export function meetsCondition(result: CommandResult, condition: SuccessCondition, isOwn: boolean): boolean | null {
  if (condition === 'acquisition') return false
  const { answer } = result
  if (condition === 'comparisons' || condition === 'guards') {
    const summary = answer === null ? result.summary : summarizeTxn(answer)
    // The cluster discards only long answers, and that of a lost attempt is short.
    if (summary === undefined) return isOwn ? true : null
    return condition === 'guards' ? summary !== txnSummary.guardsFailed : summary === txnSummary.held
  }
  if (answer === null) return null
  const ttlMs = Number(unpackResult(answer)[0])
  return condition === 'lease' ? ttlMs > 0 : hasTtl(ttlMs, Number(condition.slice('ttl'.length)))
}
