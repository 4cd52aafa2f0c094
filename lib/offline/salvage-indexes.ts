// What a salvage does with indexes. It has two parts, because the rest of the log is replayed in between.
//
// The replay must accept and refuse the same writes as the old cluster, so it needs the old indexes. `mendIndexes`
// therefore derives their lost keys from the records. The entries of lost records remain, and transactions of the log
// may have counted them. Only after the replay does `rebuildIndexes` replace each index by a new one.

import { keyText } from '../protocol/kv/key-text.ts'
import { unpack } from '../protocol/msgpack.ts'
import type { DeclaredIndex } from '../state/kv/indexes/declared-index.ts'
import {
  type BoundedRange,
  boundedRangeOf,
  decodeHolderCount,
  encodeHolderCount,
  hiddenKind,
  markerValue
} from '../state/kv/indexes/hidden-keys.ts'
import { IndexTable } from '../state/kv/indexes/index-table.ts'
import { JsonDocument } from '../state/kv/indexes/json-document.ts'
import { QuotaTable } from '../state/kv/quotas/quota-table.ts'
import { readEntryRow, writeEntry } from '../state/kv/table/entry-row.ts'
import { Version } from '../state/kv/table/version.ts'
import type { RowBatch } from '../storage/lsm/batch.ts'
import { entryKey, entryKeyText, indexesKey, quotasKey, verifyRow, writePacked } from '../storage/rows/row-format.ts'
import type { RowStore } from '../storage/rows/row-store.ts'

export function loadIndexes(store: RowStore): IndexTable {
  const indexes = new IndexTable()
  const row = store.get(indexesKey)
  if (row !== undefined) indexes.load(unpack(verifyRow(indexesKey, row)))
  return indexes
}

/**
 * Restores the lost entries of the records that are left, and counts the holders of each unique term again. A lost
 * record thus holds none: the replay cannot see which values it frees, and would refuse the write that took them next.
 */
export function mendIndexes(store: RowStore, mayBeLost: (key: string) => boolean, batch: RowBatch): void {
  for (const index of loadIndexes(store).all.filter(({ isDropped, isGuard }) => !isDropped || isGuard)) {
    const holders = new Map<string, number>()
    for (const { entry, uniqueTerm } of derivedKeys(store, index)) {
      if (mayBeLost(entry) && store.get(entryKey(entry)) === undefined) writeHiddenKey(entry, markerValue, batch)
      if (uniqueTerm !== null) holders.set(uniqueTerm, (holders.get(uniqueTerm) ?? 0) + 1)
    }
    writeHolders(store, index, holders, batch)
  }
}

function* derivedKeys(
  store: RowStore,
  index: DeclaredIndex
): Generator<{ readonly entry: string; readonly uniqueTerm: string | null }> {
  for (const record of versionsIn(store, index.recordRange)) {
    const namespace = index.rule.namespaceOf(record.key)
    if (namespace === null || !index.contains(record)) continue
    for (const [term, isUnique] of index.rule.entriesOf(record.key, new JsonDocument(keyText(record.value))).terms) {
      const entry = index.prefixOf(hiddenKind.entry, namespace) + term + record.key.slice(namespace.length)
      yield { entry, uniqueTerm: isUnique ? index.prefixOf(hiddenKind.uniqueTerm, namespace) + term : null }
    }
  }
}

/** Writes only the counts that differ from the stored ones. */
function writeHolders(store: RowStore, index: DeclaredIndex, holders: Map<string, number>, batch: RowBatch): void {
  for (const { key, value } of versionsIn(store, boundedRangeOf(index.hiddenRange.from + hiddenKind.uniqueTerm))) {
    if (!holders.has(key)) holders.set(key, 0)
    else if (holders.get(key) === decodeHolderCount(value)) holders.delete(key)
  }
  for (const [key, count] of holders) writeHiddenKey(key, encodeHolderCount(count), batch)
}

/** The revision of a lost key is unknown. With the lowest one, no successful transaction fails in the replay. */
function writeHiddenKey(key: string, value: Uint8Array | null, batch: RowBatch): void {
  const rowKey = entryKey(key)
  if (value === null) return batch.del(rowKey)
  const version = Object.assign(new Version(key, 1, 0, 0), { createRevision: 1, version: 1 })
  version.setValue(value, 0, value.length)
  batch.put(rowKey, writeEntry(rowKey, version))
}

function* versionsIn(store: RowStore, { from, to }: BoundedRange): Generator<Version> {
  const rows = store.rows({ from: entryKey(from), to: entryKey(to) })
  try {
    while (rows.next()) yield readEntryRow(entryKeyText(rows.key), rows.value)
  } finally {
    rows.close()
  }
}

/** Makes the cluster that begins at `revision` build each index again, and finish the drops that have stopped. */
export function rebuildIndexes(store: RowStore, revision: number, batch: RowBatch): void {
  const indexes = loadIndexes(store)
  for (const index of indexes.all) {
    if (index.isDropped) indexes.drop(index)
    else indexes.rebuild(index, revision)
  }
  batch.put(indexesKey, writePacked(indexesKey, indexes.pack()))
  countQuotasAgain(store, batch)
}

/** The use of a quota contains the records that are lost, and the entries of indexes that are replaced. */
export function countQuotasAgain(store: RowStore, batch: RowBatch): void {
  const row = store.get(quotasKey)
  if (row === undefined) return
  const quotas = new QuotaTable()
  quotas.load(unpack(verifyRow(quotasKey, row)))
  quotas.countAgain()
  batch.put(quotasKey, writePacked(quotasKey, quotas.pack()))
}
