// Encodes transactions, checks their size, and decodes their responses.

import { isBytes } from '../../base/bytes.ts'
import { refuseInput, StrettoError } from '../../base/errors/errors.ts'
import { hasEffect } from '../../protocol/kv/command-effects.ts'
import {
  type PackedComparison,
  type TxnCommand,
  type TxnOperation,
  txnDepthMax,
  txnRangesMax,
  txnStepsMax
} from '../../protocol/kv/commands.ts'
import { checkLeastSize, type KeyRange } from '../../protocol/kv/fields.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import { numberOf, readPackedList } from '../results.ts'
import type { Namespace } from '../values/encoding.ts'
import { commandBytesMax } from '../write/write-batch.ts'

export interface PackableCompare {
  pack(namespace: Namespace): PackedComparison | PackedComparison[]
}

export interface PackableOp {
  /** @param depth - How many levels of nested transactions it may contain. */
  pack(namespace: Namespace, depth: number): TxnOperation
  read(answer: MsgpackValue, namespace: Namespace): unknown
}

export interface PackableBranches {
  readonly onTrue: readonly PackableOp[]
  readonly onFalse: readonly PackableOp[]
}

export interface TxnParts extends PackableBranches {
  readonly compares: readonly PackableCompare[]
}

/** The response of a nested transaction. */
export interface TxnAnswer {
  /** True if all comparisons held. */
  readonly succeeded: boolean
  /** The responses of the operations of the branch that was executed. */
  readonly responses: readonly unknown[]
}

/** The header of an array, the number of the operation, and the length of a key. */
const stepBytesMin = 4

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function packTxn(
  { compares, onTrue, onFalse }: TxnParts,
  namespace: Namespace,
  depth = txnDepthMax
): TxnCommand {
  if (depth === 0) refuseInput(`transactions are nested more than ${txnDepthMax} levels deep`)
  // Many steps may share one large value or one nested transaction, so the size is checked after each of them.
  let bytes = 0
  const counted = <Step extends TxnOperation | PackedComparison>(step: Step): Step => {
    checkTxnSize((bytes += leastBytesOf(step)))
    return step
  }
  // `flatMap` and `flat` take several times as long as this loop.
  const comparisons: PackedComparison[] = []
  for (const each of compares) {
    const packed = each.pack(namespace)
    for (const part of Array.isArray(packed) ? packed : [packed]) comparisons.push(counted(part))
  }
  return {
    op: 'txn',
    compares: comparisons,
    onTrue: onTrue.map(each => counted(each.pack(namespace, depth - 1))),
    onFalse: onFalse.map(each => counted(each.pack(namespace, depth - 1)))
  }
}

/** Call it while a transaction is built, with a lower bound of its bytes so far. @throws StrettoError TOO_LARGE */
export function checkTxnSize(leastBytes: number): void {
  checkLeastSize('transaction', leastBytes, commandBytesMax)
}

/** A lower bound of the bytes of a step in a command: its keys and values, and those of its nested steps. */
export function leastBytesOf(step: TxnOperation | PackedComparison): number {
  let bytes = stepBytesMin
  for (const name in step) {
    const field: unknown = step[name as keyof typeof step]
    if (Array.isArray(field)) for (const nested of field) bytes += leastBytesOf(nested)
    else if (isBytes(field)) bytes += field.length
  }
  return bytes
}

/** A transaction without comparisons, which runs the operations as one. */
export function sequenceOf(operations: readonly TxnOperation[]): TxnCommand {
  return { op: 'txn', compares: [], onTrue: operations, onFalse: [] }
}

/** One operation for each part of a range that `Namespace.split` has divided, as a single operation. */
export function overParts<T extends TxnOperation>(
  parts: readonly KeyRange[],
  create: (part: KeyRange) => T
): T | TxnCommand {
  return parts.length === 1 ? create(parts[0]!) : sequenceOf(parts.map(create))
}

/** The total of the numbers with which the operations of `overParts` respond. @throws StrettoError BAD_REQUEST */
export function sumOf(answer: MsgpackValue): number {
  return Array.isArray(answer)
    ? responsesOf(answer).reduce((sum: number, each) => sum + numberOf(each), 0)
    : numberOf(answer)
}

/** The responses of a nested transaction. @throws StrettoError BAD_REQUEST */
export function responsesOf(answer: MsgpackValue | undefined): readonly MsgpackValue[] {
  return readPackedList(readPackedList(answer)[1])
}

/** @throws StrettoError BAD_REQUEST for a malformed response; UndecodableValue */
export function readTxn(
  { onTrue, onFalse }: PackableBranches,
  answer: readonly MsgpackValue[],
  namespace: Namespace
): TxnAnswer {
  const [first, responses] = answer
  const ops = first === 1 ? onTrue : onFalse
  if (!Array.isArray(responses) || responses.length !== ops.length) {
    refuseInput('malformed response: wrong number of operation responses')
  }
  return {
    succeeded: first === 1,
    responses: ops.map((op, at) => op.read((responses as readonly MsgpackValue[])[at]!, namespace))
  }
}

/**
 * A node would reject the whole frame, and with it all other writes of the same tick. @throws StrettoError TOO_LARGE
 */
export function checkTxnLimits(txn: TxnCommand): void {
  spend(txn, { steps: txnStepsMax, ranges: txnRangesMax })
}

function spend({ compares, onTrue, onFalse }: TxnCommand, left: { steps: number; ranges: number }): void {
  left.steps -= compares.length + onTrue.length + onFalse.length
  if (left.steps < 0)
    throw new StrettoError(
      'TOO_LARGE',
      `the transaction has more than ${txnStepsMax} operations and comparisons; ` +
        'each key that it reads or writes counts, so split it or narrow its queries'
    )
  for (const { to, target } of compares) if (to !== undefined && target !== 'observation') left.ranges--
  for (const branch of [onTrue, onFalse]) {
    for (const operation of branch) {
      if (hasEffect(operation, 'read-range') || hasEffect(operation, 'delete-range')) left.ranges--
      else if (operation.op === 'txn') spend(operation, left)
    }
  }
  if (left.ranges >= 0) return
  const hint = 'one that includes the beginning of a typed namespace counts as five'
  throw new StrettoError('TOO_LARGE', `the transaction reads or changes more than ${txnRangesMax} ranges; ${hint}`)
}
