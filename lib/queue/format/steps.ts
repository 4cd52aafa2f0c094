// The parts from which the transactions of a queue are built.
import type { Comparison } from '../../client/txn/comparisons.ts'
import { type Op, type OpKind, op } from '../../client/txn/operations.ts'

export type Operation = Op<OpKind, Uint8Array>
/** Writes under a condition, as a nested transaction. */
export type Step = Op<'txn', Uint8Array>

/** All conditions of a transaction are evaluated before any of its writes, and it may write each key only once. */
export function when(
  conditions: readonly Comparison<Uint8Array>[],
  operations: readonly Operation[],
  otherwise: readonly Operation[] = []
): Step {
  // oxlint-disable-next-line unicorn/no-thenable -- the first branch of a transaction
  return op.txn({ if: conditions, then: operations, else: otherwise })
}
