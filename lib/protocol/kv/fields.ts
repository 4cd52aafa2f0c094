// Decodes and validates the fields that commands, queries and scans of the key-value machine have in common.

import { compareBytes, isBytes } from '../../base/bytes.ts'
import { refuseInput, StrettoError } from '../../base/errors/errors.ts'
import type { MsgpackValue } from '../msgpack.ts'
import { isCount } from '../msgpack-value.ts'

export const keyBytesMax = 8192
export const valueBytesMax = 1_048_576

/** What stretto keeps in the namespaces of applications, in key order (`client/values/reserved-keys.ts`). */
export const reservedKinds = ['election', 'jobqueue', 'lock', 'semaphore']
/** Such keys are never records of an index, so a further kind needs a new machine version. */
export const reservedKeyPattern = new RegExp(`\0(?:${reservedKinds.join('|')})\0[^\0]+\0`)

export interface KeyRange {
  readonly from: Uint8Array
  /** Exclusive; null for no end. */
  readonly to: Uint8Array | null
}

export interface RangeRead extends KeyRange {
  /** The maximum number of entries; 0 for no limit. */
  readonly limit: number
  readonly reverse: boolean
  readonly keysOnly: boolean
}

/** @throws StrettoError TOO_LARGE */
export function checkSize(what: string, length: number, most: number): void {
  if (length > most) throw new StrettoError('TOO_LARGE', `the ${what} has ${length} bytes; the limit is ${most}`)
}

/** A value of up to this many times its limit is encoded, so that `checkSize` can name its exact size. */
export const leastSizeFactor = 2

/** Refuses a value by a lower bound of its size, before it is encoded or copied. @throws StrettoError TOO_LARGE */
export function checkLeastSize(what: string, leastLength: number, most: number): void {
  if (leastLength > leastSizeFactor * most)
    throw new StrettoError('TOO_LARGE', `the ${what} has at least ${leastLength} bytes; the limit is ${most}`)
}

/** Returns the value as an array; `fault` describes the error if it is not one. @throws StrettoError BAD_REQUEST */
export function readList(value: MsgpackValue | undefined, fault: string): readonly MsgpackValue[] {
  if (!Array.isArray(value)) throw malformedError(fault)
  return value as readonly MsgpackValue[]
}

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function readKey(value: MsgpackValue | undefined): Uint8Array {
  if (!isBytes(value) || value.length === 0) throw malformedError('a key that is no bytes, or empty')
  checkSize('key', value.length, keyBytesMax)
  return value
}

/** @throws StrettoError BAD_REQUEST */
export function readBytesOrNull(value: MsgpackValue | undefined): Uint8Array | null {
  if (value === null || isBytes(value)) return value
  throw malformedError('a field that is neither bytes nor null')
}

/** The bounds of a range: `to` is exclusive, null for no end. */
export function readBounds(from: MsgpackValue | undefined, to: MsgpackValue | undefined): KeyRange {
  if (!isBytes(from) || from.length > keyBytesMax) throw malformedError('a bound that is no bytes')
  if (to !== null && !(isBytes(to) && to.length <= keyBytesMax)) throw malformedError('a bound that is no bytes')
  return { from, to }
}

/** Like `readBounds`, but refuses a range that ends before it begins. */
export function readKeyRange(from: MsgpackValue | undefined, to: MsgpackValue | undefined): KeyRange {
  const range = readBounds(from, to)
  if (range.to !== null && compareBytes(range.from, range.to) > 0)
    throw malformedError('a range that ends before it begins')
  return range
}

/** A safe integer of at least `least`. @throws StrettoError BAD_REQUEST */
export function readNumber(value: MsgpackValue | undefined, what: string, least: number): number {
  if (isCount(value, least)) return value
  throw malformedError(`${what} that is none, or below ${least}`)
}

export function malformedError(what: string): StrettoError {
  return new StrettoError('BAD_REQUEST', what)
}

/**
 * A 64-bit lease id; 0 for none. The cluster assigns safe integers, but a client may choose any id, so a greater one is
 * represented as a decimal string.
 */
export type LeaseId = number | string

const bits = 64

/** @throws StrettoError BAD_REQUEST; `least` is 0 where none is allowed */
export function readLeaseId(value: MsgpackValue | undefined, least: 0 | 1): LeaseId {
  if (isCount(value, least)) return value
  if (typeof value === 'string' && isLargeId(value)) return value
  refuseInput('invalid lease id')
}

/** Whether this is the text of an id that no safe integer can hold. */
export function isLargeId(text: string): boolean {
  return /^[1-9]\d{15,19}$/.test(text) && leaseIdOfBits(BigInt(text)) === text
}

/** The id with these 64 bits, signed or not. */
export function leaseIdOfBits(id: bigint): LeaseId {
  const unsigned = BigInt.asUintN(bits, id)
  return unsigned > Number.MAX_SAFE_INTEGER ? String(unsigned) : Number(unsigned)
}

/** Compares lease ids as unsigned numbers. */
export function compareLeaseIds(a: LeaseId, b: LeaseId): number {
  if (typeof a === 'number') return typeof b === 'number' ? a - b : -1
  if (typeof b === 'number') return 1
  return a.length - b.length || (a < b ? -1 : a > b ? 1 : 0)
}

/** In the order of the signed numbers: the ids with the highest bit come first. */
export function compareSignedLeaseIds(a: LeaseId, b: LeaseId): number {
  if (typeof a === 'number' && typeof b === 'number') return a - b
  return Number(BigInt.asIntN(bits, BigInt(a)) - BigInt.asIntN(bits, BigInt(b)))
}

/** A number for hashes. */
export function foldLeaseId(id: LeaseId): number {
  if (typeof id === 'number') return id
  const value = BigInt(id)
  return Number(BigInt.asUintN(32, value ^ (value >> 32n)))
}
