// The id of a write for `resolve`, which other processes and later releases can also call: SESSION[-CONDITION]-SERIAL.
import { fromHex } from '../../base/bytes.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import type { ResultDecoder } from './result-decoders.ts'
import { isSuccessCondition, type SuccessCondition } from './success-condition.ts'

/** Writes with consecutive serials. */
export interface SentWrites {
  readonly session: { readonly id: Uint8Array; readonly text: string; readonly floor: number }
  /** The serial of the first write. */
  readonly serial: number
  readonly writes: readonly { readonly read: ResultDecoder; readonly condition: SuccessCondition | undefined }[]
}

interface ParsedOperationId {
  readonly session: Uint8Array
  readonly serial: number
  readonly condition: SuccessCondition | undefined
}

export function operationIdOf({ session, serial, writes }: SentWrites, at: number): string {
  const { condition } = writes[at]!
  return `${session.text}${condition === undefined ? '' : `-${condition}`}-${serial + at}`
}

/** @throws StrettoError BAD_REQUEST */
export function parseOperationId(text: string): ParsedOperationId {
  const match = typeof text === 'string' ? /^([0-9a-f]{36})(?:-(\w+))?-([1-9]\d{0,15})$/.exec(text) : null
  const session = match === null ? null : fromHex(match[1]!)
  const serial = Number(match?.[3])
  const condition = match?.[2]
  if (session === null || !Number.isSafeInteger(serial) || (condition !== undefined && !isSuccessCondition(condition)))
    refuseInput('invalid operation id; use the `operationId` of an error whose `fate` is unknown')
  return { session, serial, condition }
}
