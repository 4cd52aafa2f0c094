// What each command and each operation of a transaction does to the keys that it names.
//
// Unique indexes, schemas, reservations and the guard for large deletions must each see every command of some kind.
// They ask this table instead of listing commands, because a list that misses a new command fails silently, whereas the
// compiler demands a row here.
import { type Command, commandOp, operationOp, type TxnOperation } from './commands.ts'

type Operation = Command | TxnOperation

export type KeyEffect =
  /** It stores the value that it carries. */
  | 'store'
  /** It stores an integer that the node computes. */
  | 'compute-number'
  /** It stores other bytes that the node computes. */
  | 'compute-bytes'
  | 'delete'
  | 'delete-range'
  | 'read'
  | 'read-range'
  /** It has the effects of its operations. */
  | 'nested'
  /** It deletes the keys of the lease that it names. */
  | 'end-lease'
  /** It names no key, and changes none. */
  | 'none'

const effects = {
  put: 'store',
  delete: 'delete',
  deleteRange: 'delete-range',
  increment: 'compute-number',
  min: 'compute-number',
  max: 'compute-number',
  append: 'compute-bytes',
  txn: 'nested',
  get: 'read',
  range: 'read-range',
  compact: 'none',
  grant: 'none',
  renew: 'none',
  revoke: 'end-lease',
  auth: 'none',
  quota: 'none',
  declareIndex: 'none',
  dropIndex: 'none',
  rebuildIndex: 'none'
} as const satisfies Record<Operation['op'], KeyEffect>

/** The operations among `Among` that have this effect. */
type WithEffect<Effect extends KeyEffect, Among extends Operation = Operation> = Among extends unknown
  ? (typeof effects)[Among['op']] extends Effect
    ? Among
    : never
  : never

export function hasEffect<Among extends Operation, Effect extends KeyEffect>(
  operation: Among,
  effect: Effect
): operation is WithEffect<Effect, Among> {
  return effects[operation.op] === effect
}

const effectByNumber = /* @__PURE__ */ effectsByNumber()

function effectsByNumber(): ReadonlyMap<unknown, KeyEffect> {
  const numbers: Readonly<Record<Operation['op'], number>> = { ...commandOp, ...operationOp }
  return new Map(Object.entries(effects).map(([op, effect]) => [numbers[op as Operation['op']], effect]))
}

/** The effect of a packed command, by its first field. One of a newer release counts as `none`. */
export function effectOfNumber(number: unknown): KeyEffect {
  return effectByNumber.get(number) ?? 'none'
}

/** The packed command stores a value under the key in its second field. */
export function storesValue(effect: KeyEffect): boolean {
  return effect === 'store' || effect === 'compute-number' || effect === 'compute-bytes'
}
