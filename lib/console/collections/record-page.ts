// Reads one page of a collection, in the order of an index or of the keys.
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
export async function readPageByKey(
  db: AdminStore,
  { index, namespace }: AdminQuery,
  selection: TableSelection
): Promise<RecordPage> {
  const { reverse } = selection
  const prefix = concatBytes([namespace, index.keyPattern[0]!])
  const rest = selection.cursor && { [reverse ? 'to' : 'from']: selection.cursor }
  const range = { from: prefix, to: endOfPrefix(prefix) ?? undefined, ...rest }
  const keys: Uint8Array[] = []
  let cursor: Uint8Array | null = null
  let previous = prefix
  let visited = 0
  for await (const entry of db.range({ ...range, reverse, keysOnly: true })) {
    const key = encodeKey(storedKeyOf(entry))
    const isRecord = matchesKey(index, key.subarray(namespace.length)) && !reservedKeyPattern.test(toBinaryString(key))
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
