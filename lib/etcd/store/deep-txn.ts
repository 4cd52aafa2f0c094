// Transactions that are nested deeper than the store executes: the branches are chosen before.

import type { Entry } from '../../client/results.ts'
import type { Comparison } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { EtcdError } from '../errors.ts'
import type { NodeView } from '../node-view.ts'
import type { TxnRequest } from '../wire/messages.ts'
import { comparisonFrom, nested } from './store-operations.ts'

/** The maximum nesting depth, including the outermost transaction. */
const levelsMax = 8
/** A comparison for an equal mod revision, in the enum values of etcd's protocol. */
const isEqual = { result: 0, target: 2 } as const

/** For each nested transaction, whether its comparisons hold. */
export type ChosenBranches = ReadonlyMap<Partial<TxnRequest>, boolean>

export function isDeep({ success = [], failure = [] }: Partial<TxnRequest>, left = levelsMax): boolean {
  return left === 0 || [...success, ...failure].some(({ txn }) => txn && isDeep(txn, left - 1))
}

/** `guards` hold as long as the branches stay the same. */
export async function branchesOf(
  node: NodeView,
  txn: Partial<TxnRequest>,
  timeout: number
): Promise<{ readonly branches: ChosenBranches; readonly guards: readonly Comparison<Uint8Array>[] }> {
  const all = withNested(txn)
  const compared = all.flatMap(({ compare = [] }) => compare)
  const keys = compared.filter(({ rangeEnd = [] }) => rangeEnd.length === 0).map(({ key }) => key!)
  const tests = all.map(({ compare = [] }) =>
    nested(
      compare.map(each => comparisonFrom(node, each)),
      [],
      []
    )
  )
  const { responses } = await node
    .db()
    .txn()
    .then(...tests, ...keys.map(key => op.get(key)))
    .commit({ timeout })
  const outcomes = responses.slice(0, all.length) as readonly { readonly succeeded: boolean }[]
  const entries = responses.slice(all.length) as readonly (Entry<Uint8Array> | null)[]
  const revisions = new Map(keys.map((key, at) => [key, entries[at]?.modRevision ?? 0]))
  const branches = new Map(all.map((each, at) => [each, outcomes[at]!.succeeded]))
  const guards = all.flatMap(each => {
    const { compare = [] } = each
    if (branches.get(each) === true) return compare
    // No comparison says that others do not hold. They still do not while their keys stay the same.
    return compare.map(({ key, rangeEnd = [] }) => {
      if (rangeEnd.length > 0) throw tooDeep
      return { ...isEqual, key: key!, modRevision: revisions.get(key!)! }
    })
  })
  return { branches, guards: guards.map(each => comparisonFrom(node, each)) }
}

const tooDeep = new EtcdError(
  'invalidArgument',
  `transactions with comparisons of ranges can be nested ${levelsMax} levels deep`
)

function withNested(txn: Partial<TxnRequest>): Partial<TxnRequest>[] {
  const { success = [], failure = [] } = txn
  return [txn, ...[...success, ...failure].flatMap(({ txn: inner }) => (inner ? withNested(inner) : []))]
}
