// Reads history rows: the versions of a key and when they were replaced (layout: `row-format.ts`).
import { isBytes } from '../../../base/bytes.ts'
import { StrettoError } from '../../../base/errors/errors.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import { type MsgpackValue, unpack } from '../../../protocol/msgpack.ts'
import type { CursorRange } from '../../../storage/rows/merging-cursor.ts'
import {
  fieldsPerVersion,
  historyKey,
  historyRange,
  isNumbers,
  type RowPair,
  type RowRange,
  verifyRow
} from '../../../storage/rows/row-format.ts'
import type { EntryCursor } from '../table/cursor.ts'
import { Version } from '../table/version.ts'

/** Length of the end of a history row key: the terminator of the user's key, and the revision. */
const tailBytes = 10

const noBytes = new Uint8Array(0)

/** A cursor over the entries of a past revision, which does not load their values. */
export interface PastCursor extends EntryCursor {
  /** The current entry, which may lack its value; null if the key has not changed since, and so has its value. */
  readonly past: Version | null
}

/** Six fields per version, as in the row. The index is replaced by the value if the log no longer holds it. */
type HistoryFields = MsgpackValue[]

/** @throws StrettoError CORRUPT */
export function readHistory(rowKey: Uint8Array, row: Uint8Array): HistoryFields {
  const fields = unpack(verifyRow(rowKey, row))
  if (!Array.isArray(fields) || fields.length === 0 || fields.length % fieldsPerVersion !== 0)
    throw corruptHistoryError()
  return fields as MsgpackValue[]
}

/** Offset of the newest version at or before `revision`; -1 for none. */
export function newestUpTo(fields: HistoryFields, revision: number): number {
  let at = fields.length - fieldsPerVersion
  while (at >= 0 && (fields[at] as number) > revision) at -= fieldsPerVersion
  return Math.max(at, -1)
}

/**
 * The version at offset `at`; its value may have to be loaded (`lacksValue`).
 * @throws StrettoError CORRUPT
 */
export function versionFrom(key: string, fields: HistoryFields, at: number): Version {
  const [mod, create, count, lease, position, command] = fields.slice(at, at + fieldsPerVersion)
  const preserved = isBytes(position) ? position : null
  const index = preserved === null ? position : 0
  if (!isNumbers([mod, create, count, index, command]) || !(typeof lease === 'number' || typeof lease === 'string'))
    throw corruptHistoryError()
  const version = new Version(key, mod as number, index as number, command as number)
  version.createRevision = create as number
  version.version = count as number
  version.leaseId = lease
  if (preserved !== null) version.setValue(preserved, 0, preserved.length)
  return version
}

/**
 * The version that a key had at a revision, from its first row that ends after it; null if the key did not exist.
 * @throws StrettoError CORRUPT
 */
export function versionAt(key: string, [rowKey, row]: RowPair, revision: number): Version | null {
  const fields = readHistory(rowKey, row)
  const at = newestUpTo(fields, revision)
  const version = at === -1 ? null : versionFrom(key, fields, at)
  return version?.version === 0 ? null : version
}

/** Gives a version that lacks its value an empty one, for a reader of keys. It would look like a deletion otherwise. */
export function withEmptyValue(version: Version): Version {
  if (lacksValue(version)) version.setValue(noBytes, 0, 0)
  return version
}

/** True if the value has to be loaded from the log. A deletion has none. */
export function lacksValue(version: Version): boolean {
  return version.deleted ? version.version > 0 : !version.holdsValue
}

/** The user's key of a history row, as latin1 text. */
export function historyKeyText(rowKey: Uint8Array): string {
  const escaped = keyText(rowKey.subarray(3, rowKey.length - tailBytes))
  return escaped.includes('\0') ? escaped.replaceAll('\0\xff', '\0') : escaped
}

/** The history rows of the keys of a range. */
export function historyRowsOf({ from, to }: CursorRange): RowRange {
  return { from: historyKeyStart(keyText(from)), to: to === null ? historyRange.to : historyKeyStart(keyText(to)) }
}

/** The rows of versions that were replaced after `revision`; the first contains the version at `revision`. */
export function historyRowsAfter(key: string, revision: number): RowRange {
  return { from: historyKey(key, revision + 1), to: historyKey(key, Number.MAX_SAFE_INTEGER) }
}

function historyKeyStart(key: string): Buffer {
  const whole = historyKey(key, 0)
  return whole.subarray(0, whole.length - tailBytes)
}

function corruptHistoryError(): StrettoError {
  return new StrettoError('CORRUPT', 'a history row is corrupt')
}
