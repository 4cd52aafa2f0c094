// The comparisons and operations that only etcd's transactions have. Their forms need machine version 3.
import { decodeEntryOrNull } from '../../client/results.ts'
import { Comparison } from '../../client/txn/comparisons.ts'
import { Op, type OpKind, op } from '../../client/txn/operations.ts'
import { EtcdError } from '../errors.ts'
import { type NodeView, storeLeaseId } from '../node-view.ts'
import { compare as compareMessage, type EtcdCompare, type PutRequest } from '../wire/messages.ts'
import type { ProtobufMessage } from '../wire/protobuf.ts'
import { type EtcdKeyRange, keyRangeOf } from './key-range.ts'
import { hasNewForms, requireNewForms } from './machine-version.ts'

/** Larger values can be stored by transactions alone. */
export const putValueBytesMax = 1_048_576

/** The relations, indexed by the enum values of etcd's protocol. */
const relations = ['eq', 'gt', 'lt', 'ne'] as const
const targets = ['version', 'createRevision', 'modRevision', 'value', 'leaseId'] as const

type StoreOp = Op<OpKind, Uint8Array>

/** With all fields: those that the caller has left out get their defaults. */
export function complete<T extends object>(message: ProtobufMessage<T>, value: Partial<T>): T {
  return { ...message.empty(), ...value }
}

export function nested(
  compares: readonly Comparison<Uint8Array>[],
  then: readonly StoreOp[],
  otherwise: readonly StoreOp[]
): StoreOp {
  // oxlint-disable-next-line unicorn/no-thenable -- an option of `op.txn`
  return op.txn<Uint8Array>({ if: compares, then, else: otherwise })
}

export function comparisonFrom(node: NodeView, partial: Partial<EtcdCompare>): Comparison<Uint8Array> {
  const compare = complete(compareMessage, partial)
  return comparisonOf(node, compare, keyRangeOf(compare.key, compare.rangeEnd))
}

/**
 * An absent key, and a range without keys, compares as one entry whose numbers are 0. No comparison of its value holds.
 * @throws EtcdError
 */
function comparisonOf(node: NodeView, compare: EtcdCompare, keys: EtcdKeyRange): Comparison<never> {
  const relation = relations[compare.result]
  const target = targets[compare.target]
  if (relation === undefined || target === undefined)
    throw new EtcdError('invalidArgument', 'unknown result or target of a comparison')
  const operand = operandOf(compare, target)
  const absentAsZero = !('key' in keys && isAlike(target, relation, operand))
  if (absentAsZero) requireNewForms(node)
  return new Comparison(namespace => {
    const compared = { target, relation, operand, absentAsZero }
    if ('key' in keys) return { ...compared, from: namespace.toStoredKey(keys.key), to: undefined }
    return { ...compared, ...namespace.orderedRange('from' in keys ? keys : { from: '', to: '' }) }
  })
}

/** Whether the comparison of a key has the same outcome without these rules, which older machines do not have. */
function isAlike(target: string, relation: string, operand: number | string | Uint8Array): boolean {
  if (target === 'value') return relation !== 'ne'
  const isNatural = typeof operand === 'number' && operand >= 0
  return isNatural && (target !== 'leaseId' || relation === 'eq' || relation === 'ne')
}

function operandOf(compare: EtcdCompare, target: (typeof targets)[number]): number | string | Uint8Array {
  if (target === 'leaseId') return storeLeaseId(compare.lease)
  if (target === 'value') return compare.value
  // No version or revision comes near these bounds.
  return Math.min(Math.max(compare[target], Number.MIN_SAFE_INTEGER), Number.MAX_SAFE_INTEGER)
}

export function putOf(node: NodeView, request: PutRequest): Op<'put', never> {
  const { key, value, prevKv: previous, ignoreValue: keepsValue, ignoreLease: keepsLease } = request
  const leaseId = storeLeaseId(request.lease)
  if (keepsValue || keepsLease || typeof leaseId === 'string' || value.length > putValueBytesMax) requireNewForms(node)
  return new Op(
    'put',
    namespace => {
      const stored = namespace.toStoredKey(key)
      return { op: 'put', key: stored, value, ifRevision: null, previous, leaseId, keepsValue, keepsLease }
    },
    (answer, namespace) => ({ previous: decodeEntryOrNull(answer, namespace) })
  )
}

/** The deletion, which may name keys that another one of the transaction has deleted. Older machines refuse that. */
export function repeatable<Kind extends 'delete' | 'deleteRange'>(
  node: NodeView,
  deletion: Op<Kind, never>
): Op<Kind, never> {
  if (!hasNewForms(node)) return deletion
  return new Op(
    deletion.kind,
    (namespace, depth) => {
      const operation = deletion.pack(namespace, depth)
      return operation.op === 'delete' || operation.op === 'deleteRange' ? { ...operation, mayRepeat: true } : operation
    },
    (answer, namespace) => deletion.read(answer, namespace)
  )
}
