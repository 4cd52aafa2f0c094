// Proves that a write cannot store a duplicate, without the help of the unique index.
import { isBytes } from '../../base/bytes.ts'
import { hasCode } from '../../base/errors/errors.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { sendStoreQuery } from '../../client/store-requests.ts'
import { fromBinaryString } from '../../client/values/encoding.ts'
import { packGet, readEntry, type StoredEntry } from '../../protocol/kv/queries.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import type { ParsedIndex } from '../definition/parse-indexes.ts'
import { hasUniqueValues, parseRecord, uniqueValuesOf } from '../records/field-values.ts'
import type { WrittenRecord } from './written-records.ts'

/** Resolves with true if the record gets no unique value that it does not have at the moment of the write. */
export async function keepsUniqueValues(
  session: SessionClient,
  index: ParsedIndex,
  { key, value, replaces }: WrittenRecord
): Promise<boolean> {
  if (!isBytes(value)) return value === 'number'
  const wanted = uniqueValuesOf(parseRecord(value), index)
  if (wanted.length === 0) return true
  if (replaces === null || replaces === 0) return false
  const hasAll = (previous: Uint8Array): boolean => hasUniqueValues(previous, wanted, index)
  if (isBytes(replaces)) return hasAll(replaces)
  const current = await readIfPermitted(session, key)
  if (current === null) return false
  // If the record has changed since, the condition fails, and the caller needs that answer in order to run again.
  return current.modRevision > replaces || (current.modRevision === replaces && hasAll(current.value!))
}

async function readIfPermitted(session: SessionClient, key: string): Promise<StoredEntry | null> {
  try {
    const packed: MsgpackValue = await sendStoreQuery(session, packGet(fromBinaryString(key), 0), {})
    return packed === null ? null : readEntry(packed)
  } catch (error) {
    if (hasCode(error, 'PERMISSION_DENIED')) return null
    throw error
  }
}
