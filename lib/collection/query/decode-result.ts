// Decodes the records of a query for the application.
import { refuseInput } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import type { Key } from '../../client/encoding.ts'
import { cursorText, type Page } from '../../client/read/page.ts'
import { decodeOrSkip, type Entry, withoutValue } from '../../client/results.ts'
import type { StoredEntry } from '../../protocol/kv/queries.ts'
import type { IndexSelection, QueryTarget } from './selection.ts'
import type { QueryResult } from './send-query.ts'

/** Adds the keys of undecodable records to `skipped`. @throws StrettoError BAD_REQUEST for them if that is null */
export function decodeRecords<V>(
  { scope }: QueryTarget,
  records: readonly StoredEntry[],
  skipped: Key[] | null
): Entry<V>[] {
  const { namespace } = scope
  const stored = records.map(record => ({ ...withoutValue(record, namespace), value: record.value! }))
  return decodeOrSkip(stored, namespace, skipped) as Entry<V>[]
}

export function decodePage<V>(
  target: QueryTarget,
  selection: IndexSelection,
  { records, cursor, revision }: QueryResult
): Page<V> {
  const undecodable = selection.skipsUndecodable ? [] : null
  const entries = decodeRecords<V>(target, records, undecodable)
  return { entries, cursor: cursor && cursorText(cursor), revision, ...(undecodable && { undecodable }) }
}

/** @throws StrettoError BAD_REQUEST if there are several records, of which either may be the wrong one */
export function decodeUnique<V>(target: QueryTarget, { records }: QueryResult): Entry<V> | null {
  if (records.length < 2) return decodeRecords<V>(target, records, null)[0] ?? null
  const { scope, index } = target
  const keys = records.map(({ key }) => quote(scope.namespace.toUserKey(key))).join(' and ')
  refuseInput(`${keys} have the same values in the unique index ${quote(index.name)}: change or delete one of them`, {
    reason: 'not-unique',
    fields: index.fields.map(({ name }) => name)
  })
}
