// Reads and validates the fields of each key-value command and of each operation of a transaction. Keys and values are
// views into the record.
import { isBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { MsgpackValue } from '../msgpack.ts'
import {
  type AppendCommand,
  type CompactCommand,
  commandOp,
  countOnlyFlag,
  type DeleteCommand,
  type DeleteRangeCommand,
  type Fencing,
  type GetOperation,
  type GrantCommand,
  keepsLeaseFlag,
  keepsValueFlag,
  keysOnlyFlag,
  largeValueBytesMax,
  mayRepeat,
  type NumberCommand,
  type PackedComparison,
  type PutCommand,
  type RangeOperation,
  type RenewCommand,
  type RevokeCommand,
  relations,
  reverseFlag,
  type Target,
  type TxnCommand,
  type TxnOperation,
  targets,
  ttlMsMax,
  ttlMsMin,
  txnDepthMax,
  txnRangesMax,
  txnStepsMax,
  wantsPrevious
} from './commands.ts'
import {
  checkSize,
  malformedError,
  readKey,
  readKeyRange,
  readLeaseId,
  readList,
  readNumber,
  valueBytesMax
} from './fields.ts'

/** Whether the only command in `bytes` is a renewal of leases; reads only the first bytes. */
export function isRenewal(bytes: Uint8Array): boolean {
  // An array of one element: an array of up to 15 or up to 65,535 elements that begins with the command number.
  if (bytes[0] !== 0x91) return false
  const at = bytes[1] === 0xdc ? 4 : 2
  return (at === 4 || (bytes[1]! & 0xf0) === 0x90) && bytes[at] === commandOp.renew
}

type Fields = readonly MsgpackValue[]

/** What a transaction may still contain. */
export interface TxnBudget {
  steps: number
  ranges: number
  depth: number
}

/** Decodes a delete. Throughout this file, `txn` is the budget of the enclosing transaction, or null outside of one. */
export function readDelete(fields: Fields, txn: TxnBudget | null): DeleteCommand {
  checkLength(fields, 6)
  const ifRevision = readCondition(fields[2])
  const fencing = readFencing(fields[4], fields[5])
  if (txn !== null) checkUnconditional(ifRevision, fencing)
  const flags = readFlags(fields[3], txn === null ? wantsPrevious : wantsPrevious | mayRepeat)
  const previous = (flags & wantsPrevious) !== 0
  const key = readKey(fields[1])
  return { op: 'delete', key, ifRevision, previous, fencing, mayRepeat: (flags & mayRepeat) !== 0 }
}

export function readDeleteRange(fields: Fields, txn: TxnBudget | null): DeleteRangeCommand {
  if (txn !== null) spendRange(txn)
  checkLength(fields, txn === null ? 3 : 4)
  const range = readKeyRange(fields[1], fields[2])
  return { op: 'deleteRange', ...range, mayRepeat: readFlags(fields[3], mayRepeat) !== 0 }
}

export function readAppend(fields: Fields): AppendCommand {
  checkLength(fields, 3)
  return { op: 'append', key: readKey(fields[1]), value: readValue(fields[2]) }
}

export function readCompact(fields: Fields): CompactCommand {
  checkLength(fields, 2)
  return { op: 'compact', revision: readNumber(fields[1], 'a revision', 1) }
}

export function readGrant(fields: Fields): GrantCommand {
  checkLength(fields, 3)
  return { op: 'grant', ttlMs: readTtl(fields[1]), leaseId: readLeaseId(fields[2] ?? 0, 0) }
}

export function readRenew(fields: Fields): RenewCommand {
  return { op: 'renew', leaseIds: fields.slice(1).map(id => readLeaseId(id, 1)) }
}

export function readRevoke(fields: Fields): RevokeCommand {
  checkLength(fields, 2)
  return { op: 'revoke', leaseId: readLeaseId(fields[1], 1) }
}

export function readPut(fields: Fields, txn: TxnBudget | null): PutCommand {
  const inTxn = txn !== null
  const { length } = fields
  const key = readKey(fields[1])
  const value = readValue(fields[2], inTxn ? largeValueBytesMax : valueBytesMax)
  // All puts have the same object shape, since put is the most frequent command.
  const put: PutCommand = {
    op: 'put',
    key,
    value,
    ifRevision: null,
    previous: false,
    leaseId: 0,
    ttlMs: 0,
    fencing: null,
    keepsValue: false,
    keepsLease: false
  }
  if (length === 3) return put
  checkLength(fields, 9)
  const ifRevision = readCondition(fields[3])
  const flags = readFlags(fields[4], inTxn ? wantsPrevious | keepsValueFlag | keepsLeaseFlag : wantsPrevious)
  const leaseId = length > 5 ? readLeaseId(fields[5], 0) : 0
  const ttlMs = length > 6 && fields[6] !== 0 ? readTtl(fields[6]) : 0
  const fencing = readFencing(fields[7], fields[8])
  if (leaseId !== 0 && ttlMs !== 0) throw malformedError('a lease and a ttl at once')
  if (inTxn) checkUnconditional(ifRevision, fencing)
  const keepsValue = (flags & keepsValueFlag) !== 0
  const keepsLease = (flags & keepsLeaseFlag) !== 0
  if (keepsValue && value.length > 0) throw malformedError('a put that keeps the value and has one')
  if (keepsLease && (leaseId !== 0 || ttlMs !== 0)) throw malformedError('a put that keeps the lease and has one')
  const previous = (flags & wantsPrevious) !== 0
  return { ...put, ifRevision, previous, leaseId, ttlMs, fencing, keepsValue, keepsLease }
}

export function readNumeric(op: NumberCommand['op'], fields: Fields): NumberCommand {
  const by = fields[2]
  if (fields.length !== 3 || typeof by !== 'number' || !Number.isSafeInteger(by)) {
    throw malformedError(`an ${op} with something else than a safe integer`)
  }
  return { op, key: readKey(fields[1]), by }
}

/** `readOperation` reads one operation of the transaction. */
export function readTxnCommand(
  fields: Fields,
  txn: TxnBudget | null,
  readOperation: (value: MsgpackValue, txn: TxnBudget) => TxnOperation
): TxnCommand {
  const budget = txn ?? { steps: txnStepsMax, ranges: txnRangesMax, depth: txnDepthMax }
  checkLength(fields, 4)
  if (budget.depth-- === 0) throw malformedError(`transactions nested more than ${txnDepthMax} deep`)
  const listAt = (at: number) => readList(fields[at], 'a transaction without one of its lists')
  const operationsAt = (at: number): TxnOperation[] =>
    listAt(at).map(each => {
      spend(budget)
      return readOperation(each, budget)
    })
  const compares = listAt(1).map(each => readCompare(each, budget))
  const onTrue = operationsAt(2)
  const onFalse = operationsAt(3)
  budget.depth++
  return { op: 'txn', compares, onTrue, onFalse }
}

export function readGet(fields: Fields): GetOperation {
  checkLength(fields, 2)
  return { op: 'get', key: readKey(fields[1]) }
}

export function readRange(fields: Fields, txn: TxnBudget | null): RangeOperation {
  if (txn !== null) spendRange(txn)
  checkLength(fields, 5)
  const flags = readNumber(fields[4], 'flags', 0)
  if (flags > 7) throw malformedError('flags that this version does not know')
  return {
    op: 'range',
    ...readKeyRange(fields[1], fields[2]),
    limit: readNumber(fields[3], 'a limit', 0),
    reverse: (flags & reverseFlag) !== 0,
    keysOnly: (flags & keysOnlyFlag) !== 0,
    countOnly: (flags & countOnlyFlag) !== 0
  }
}

function readCompare(value: MsgpackValue, budget: TxnBudget): PackedComparison {
  spend(budget)
  const fields = readList(value, 'a command that is no array')
  checkLength(fields, 6)
  const absentAsZero = readFlags(fields[5], 1) !== 0
  const target = targets[readNumber(fields[0], 'a target', 1) - 1]
  const relation = relations[readNumber(fields[1], 'a relation', 1) - 1]
  if (target === undefined || relation === undefined || (target === 'observation' && relation !== 'eq'))
    throw malformedError('a comparison that this version does not know')
  const operand = readOperand(target, fields[4], absentAsZero)
  if (fields[3] === 0) return { target, relation, from: readKey(fields[2]), to: undefined, operand, absentAsZero }
  if (target !== 'observation') spendRange(budget)
  return { target, relation, ...readKeyRange(fields[2], fields[3]), operand, absentAsZero }
}

function readOperand(target: Target, value: MsgpackValue | undefined, isSigned: boolean): PackedComparison['operand'] {
  if (target === 'value' || target === 'observation') return readValue(value)
  if (target === 'leaseId') return readLeaseId(value, 0)
  return readNumber(value, 'an operand', isSigned ? Number.MIN_SAFE_INTEGER : 0)
}

function spend(budget: TxnBudget): void {
  if (budget.steps-- === 0)
    throw new StrettoError('TOO_LARGE', `the transaction has more than ${txnStepsMax} operations and comparisons`)
}

function spendRange(budget: TxnBudget): void {
  if (budget.ranges-- > 0) return
  throw new StrettoError('TOO_LARGE', `the transaction reads or changes more than ${txnRangesMax} ranges`)
}

function checkUnconditional(ifRevision: number | null, fencing: Fencing | null): void {
  if (ifRevision === null && fencing === null) return
  throw malformedError('a condition of its own inside a transaction, which has comparisons for that')
}

export function checkLength(fields: Fields, most: number): void {
  if (fields.length > most) throw malformedError('a command with fields that this version does not know')
}

function readValue(value: MsgpackValue | undefined, most = valueBytesMax): Uint8Array {
  if (!isBytes(value)) throw malformedError('a value that is no bytes')
  checkSize('value', value.length, most)
  return value
}

export function readTtl(value: MsgpackValue | undefined): number {
  const ttlMs = readNumber(value, 'a ttl', ttlMsMin)
  if (ttlMs > ttlMsMax) throw malformedError(`a ttl above ${ttlMsMax} ms`)
  return ttlMs
}

function readFencing(key: MsgpackValue | undefined, token: MsgpackValue | undefined): Fencing | null {
  if (key === undefined || key === null) return null
  return { key: readKey(key), token: readNumber(token, 'a fencing token', 1) }
}

function readCondition(value: MsgpackValue | undefined): number | null {
  return value === undefined || value === null ? null : readNumber(value, 'a revision', 0)
}

/** @param known - The flags that the command may have here. */
function readFlags(value: MsgpackValue | undefined, known: number): number {
  const flags = readNumber(value ?? 0, 'flags', 0)
  if ((flags & ~known) !== 0 || flags > known) throw malformedError('flags that this version does not know')
  return flags
}
