// Pages of a range. A cursor is the last key of a page in base64url, so that it can be part of a URL.
import { compareBytes } from '../../base/bytes.ts'
import { refuseInput, withReason } from '../../base/errors/errors.ts'
import type { KeyRange } from '../../protocol/kv/fields.ts'
import type { Entry } from '../results.ts'
import {
  boundAfter,
  checkKeyLength,
  encodeKey,
  fromBinaryString,
  type Key,
  type Namespace,
  toBinaryString
} from '../values/encoding.ts'

/** The result of `page`. */
export interface Page<V> {
  readonly entries: Entry<V>[]
  /** Pass it to `page` for the next entries; null if this page is the last one. */
  readonly cursor: string | null
  /** The revision of all entries of this page. */
  readonly revision: number
  /** With `undecodable: 'skip'`: the keys of this page that were left out. */
  readonly undecodable?: Key[]
}

export function cursorAfter({ key, keyBytes }: Entry<unknown>): string {
  return cursorText(keyBytes ?? encodeKey(key))
}

export function cursorText(position: Uint8Array): string {
  const base64 = btoa(toBinaryString(position))
  return base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
}

/** Returns null if the cursor is malformed. @throws StrettoError TOO_LARGE */
export function keyOfPageCursor(cursor: string): Uint8Array | null {
  if (typeof cursor !== 'string') return null
  checkKeyLength(Math.floor(cursor.length * 0.75))
  if (!/^[\w-]+$/.test(cursor) || cursor.length % 4 === 1) return null
  return fromBinaryString(atob(cursor.replaceAll('-', '+').replaceAll('_', '/')))
}

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function parseCursor(cursor: string): Uint8Array {
  return keyOfPageCursor(cursor) ?? refuseInput('the cursor is malformed; pass the `cursor` of the previous page')
}

/**
 * The part of a range that follows a cursor. Cursors come back from untrusted callers, so one can
 * only narrow the range.
 * @throws StrettoError BAD_REQUEST, TOO_LARGE
 */
export function rangeAfterCursor(
  { from, to }: KeyRange,
  cursor: string,
  reverse: boolean,
  namespace: Namespace
): KeyRange {
  const last = withReason('bad-cursor', () => namespace.toStoredKey(parseCursor(cursor)))
  if (reverse) return { from, to: to !== null && compareBytes(to, last) < 0 ? to : last }
  const next = boundAfter(last)
  return next === null ? { from, to: from } : { from: compareBytes(next, from) > 0 ? next : from, to }
}
