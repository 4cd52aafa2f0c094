// Reads a page or all records of a collection, in the order of an index or of the keys.
import { concatBytes } from '../../base/bytes.ts'
import { encodeKey, endOfPrefix, toBinaryString } from '../../client/encoding.ts'
import { type AdminQuery, findStringReading, queryIndex } from '../../collection/admin/admin-query.ts'
import type { TextFilter } from '../../collection/admin/filter.ts'
import type { AdminStore } from '../../collection/admin/index-admin.ts'
import { type RecordTable, recordTable } from '../../collection/admin/record-table.ts'
import { matchesKey } from '../../collection/definition/pattern.ts'
import { reservedKeyPattern } from '../../protocol/kv/fields.ts'
import { readEntry } from '../../protocol/kv/queries.ts'
import { storedKeyOf } from '../keys/key-path.ts'
import type { TableSelection } from './selection.ts'

const recordsPerPage = 20
/** Records can lie between many other keys, and a page ends early after this many of them. */
const visitedKeysMax = 10_000
const recordsPerRequest = 1_000

export interface RecordPage extends RecordTable {
  readonly keys: readonly Uint8Array[]
  /** Null on the last page. */
  readonly cursor: Uint8Array | null
  /** The result of `findStringReading`. */
  readonly stringReading: TextFilter | null
}

export async function readPageByIndex(
  db: AdminStore,
  query: AdminQuery,
  { reverse, cursor }: TableSelection
): Promise<RecordPage> {
  const page = await queryIndex(db, query, { reverse, cursor, limit: recordsPerPage })
  const entries = page.entries.map(readEntry)
  return {
    ...recordTable(
      entries.map(({ value }) => value!),
      query.index.fields
    ),
    keys: entries.map(({ key }) => key),
    cursor: page.cursor,
    stringReading: await findStringReading(db, query)
  }
}

/** This order has all records, also those without an entry, and needs no build. Its cursor is a bound of the keys. */
export async function readPageByKey(db: AdminStore, query: AdminQuery, selection: TableSelection): Promise<RecordPage> {
  const { reverse } = selection
  const prefix = prefixOf(query)
  const rest = selection.cursor && { [reverse ? 'to' : 'from']: selection.cursor }
  const range = { from: prefix, to: endOfPrefix(prefix) ?? undefined, ...rest }
  const keys: Uint8Array[] = []
  let cursor: Uint8Array | null = null
  let previous = prefix
  let visited = 0
  for await (const entry of db.range({ ...range, reverse, keysOnly: true })) {
    const key = encodeKey(storedKeyOf(entry))
    const isRecord = isRecordKey(query, key)
    if ((isRecord && keys.length === recordsPerPage) || visited++ === visitedKeysMax) {
      cursor = reverse ? previous : key
      break
    }
    if (isRecord) keys.push(key)
    previous = key
  }
  const entries = await Promise.all(keys.map(key => db.get(key)))
  const values = entries.flatMap(entry => (entry === null ? [] : [entry.value]))
  return { ...recordTable(values, []), keys: keys.filter((_, at) => entries[at] !== null), cursor, stringReading: null }
}

/** The number of records in the result. A count visits every entry or key. */
export async function countRecords(db: AdminStore, query: AdminQuery, { indexId }: TableSelection): Promise<number> {
  if (indexId !== 0) return (await queryIndex(db, query, { countOnly: true })).count
  let count = 0
  for await (const entry of db.range({ prefix: prefixOf(query), keysOnly: true }))
    if (isRecordKey(query, encodeKey(storedKeyOf(entry)))) count++
  return count
}

/** Yields the records of all pages, at one revision. */
export async function* readAllRecords(
  db: AdminStore,
  query: AdminQuery,
  { indexId, reverse }: TableSelection
): AsyncGenerator<{ readonly key: Uint8Array; readonly value: Uint8Array }> {
  if (indexId === 0) {
    for await (const entry of db.range({ prefix: prefixOf(query), reverse })) {
      const key = encodeKey(storedKeyOf(entry))
      if (isRecordKey(query, key)) yield { key, value: entry.value }
    }
    return
  }
  for (let position = {}; ; ) {
    const { entries, cursor, revision } = await queryIndex(db, query, {
      ...position,
      reverse,
      limit: recordsPerRequest
    })
    for (const { key, value } of entries.map(readEntry)) yield { key, value: value! }
    if (cursor === null) return
    position = { cursor, atRevision: revision }
  }
}

function prefixOf({ index, namespace }: AdminQuery): Uint8Array {
  return concatBytes([namespace, index.keyPattern[0]!])
}

function isRecordKey({ index, namespace }: AdminQuery, key: Uint8Array): boolean {
  return matchesKey(index, key.subarray(namespace.length)) && !reservedKeyPattern.test(toBinaryString(key))
}
