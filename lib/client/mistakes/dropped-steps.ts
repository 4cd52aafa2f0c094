// Finds the results of `if`, `then` and `else` that a program has dropped. It may also fork a transaction on purpose,
// so only two kinds count: an extension of the committed builder, and one of an ancestor that has only comparisons.
import { reportLoss } from './warning.ts'

/** How far a builder has got, together with all that extend it. */
export const stage = { empty: 0, compares: 1, operates: 2, committed: 3 }

/** The place of a builder among its forks. It refers to no builder, so a long chain keeps no lists of steps alive. */
export interface Fork {
  readonly parent: Fork | undefined
  stage: number
  /** The number of its direct extensions at each stage after the first. */
  readonly extensions: number[]
}

export function advance(last: Fork, reached: number): void {
  for (let fork = last; fork.parent && fork.stage < reached; fork = fork.parent) {
    fork.parent.extensions[fork.stage]!--
    fork.parent.extensions[(fork.stage = reached)]!++
  }
}

/** @param isStrict - Undefined unless the commit is empty. @throws StrettoError BAD_REQUEST */
export function noteCommit(last: Fork, isStrict: boolean | undefined): void {
  const text = 'ignores a dropped result of `if`, `then` or `else`: write `txn = txn.then(...)`'
  if (last.extensions[stage.compares] || last.extensions[stage.operates])
    reportLoss({ name: 'txn.commit', isStrict }, text)
  advance(last, stage.committed)
  for (let fork = last.parent; fork; fork = fork.parent)
    if (fork.extensions[stage.compares]) reportLoss({ name: 'txn.commit' }, text)
}
