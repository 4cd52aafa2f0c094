// Reads a page or all records of a table, in the order of an index or of the keys. `db` must hide the reserved keys.
import { concatBytes } from '../../base/bytes.ts'
import { encodeKey, encodeText, endOfPrefix } from '../../client/values/encoding.ts'
import { type AdminQuery, findStringReading, queryIndex } from '../../collection/admin/admin-query.ts'
import { filterText, type TextFilter } from '../../collection/admin/filter.ts'
import type { AdminStore } from '../../collection/admin/index-admin.ts'
import { type RecordTable, recordTable } from '../../collection/admin/record-table.ts'
import { matchesKey } from '../../collection/definition/pattern.ts'
import { namespaceOfPrefix } from '../../export/columns.ts'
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
  /** The result of `findStringReading`, and its text. */
  readonly stringReading: { readonly filter: TextFilter; readonly text: string } | null
}

type StoredRecords = AsyncIterable<{ readonly key: Uint8Array; readonly value: Uint8Array }>

export interface RecordSource {
  /** The beginning of all keys, which the table does not repeat. */
  readonly namespace: Uint8Array
  /** Describes the filter; empty if there is none. */
  readonly condition: string
  readPage(selection: TableSelection): Promise<RecordPage>
  /** Yields the records of all pages, at one revision. */
  readAll(reverse: boolean): StoredRecords
  /** Visits every entry or key. Returns null if the source does not count. */
  count(signal: AbortSignal): Promise<number | null>
}

interface RecordKeys {
  readonly prefix: Uint8Array
  readonly matches: (key: Uint8Array) => boolean
}

export function recordsByIndex(db: AdminStore, query: AdminQuery): RecordSource {
  return {
    namespace: query.namespace,
    condition: filterText(query.index, query.filter),
    readPage: selection => readPageByIndex(db, query, selection),
    readAll: reverse => readAllByIndex(db, query, reverse),
    count: async () => (await queryIndex(db, query, { countOnly: true })).count
  }
}

/** This order has all records of a collection, also those without an entry, and needs no build. */
export function recordsByKey(db: AdminStore, { index, namespace }: AdminQuery): RecordSource {
  const prefix = concatBytes([namespace, index.keyPattern[0]!])
  return recordsWithKeys(db, namespace, { prefix, matches: key => matchesKey(index, key.subarray(namespace.length)) })
}

/** A prefix can cover the whole store, so its records are not counted. */
export function recordsUnder(db: AdminStore, prefix: string): RecordSource {
  const keys = { prefix: encodeText(prefix), matches: () => true }
  return { ...recordsWithKeys(db, encodeText(namespaceOfPrefix(prefix)), keys), count: async () => null }
}

function recordsWithKeys(db: AdminStore, namespace: Uint8Array, keys: RecordKeys): RecordSource {
  const { prefix } = keys
  return {
    namespace,
    condition: '',
    readPage: selection => readPageByKey(db, keys, selection),
    async *readAll(reverse) {
      for await (const entry of db.range({ prefix, reverse })) {
        const key = encodeKey(storedKeyOf(entry))
        if (keys.matches(key)) yield { key, value: entry.value }
      }
    },
    async count(signal) {
      let count = 0
      for await (const entry of db.range({ prefix, keysOnly: true, signal }))
        if (keys.matches(encodeKey(storedKeyOf(entry)))) count++
      return count
    }
  }
}

async function readPageByIndex(
  db: AdminStore,
  query: AdminQuery,
  { reverse, cursor }: TableSelection
): Promise<RecordPage> {
  const page = await queryIndex(db, query, { reverse, cursor, limit: recordsPerPage })
  const entries = page.entries.map(readEntry)
  const filter = await findStringReading(db, query)
  return {
    ...recordTable(
      entries.map(({ value }) => value!),
      query.index.fields
    ),
    keys: entries.map(({ key }) => key),
    cursor: page.cursor,
    stringReading: filter && { filter, text: filterText(query.index, filter) }
  }
}

/** The cursor is a bound of the keys. */
async function readPageByKey(db: AdminStore, recordKeys: RecordKeys, selection: TableSelection): Promise<RecordPage> {
  const { reverse } = selection
  const { prefix } = recordKeys
  const rest = selection.cursor && { [reverse ? 'to' : 'from']: selection.cursor }
  const range = { from: prefix, to: endOfPrefix(prefix) ?? undefined, ...rest }
  const keys: Uint8Array[] = []
  let cursor: Uint8Array | null = null
  let previous = prefix
  let visited = 0
  for await (const entry of db.range({ ...range, reverse, keysOnly: true })) {
    const key = encodeKey(storedKeyOf(entry))
    const isRecord = recordKeys.matches(key)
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

async function* readAllByIndex(db: AdminStore, query: AdminQuery, reverse: boolean): StoredRecords {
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
