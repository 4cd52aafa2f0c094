// Makes a corrupt state usable again by dropping the entries that cannot be read, and reports which they are.
//
// It changes the state, so run it only on a copy. A corrupt block of newer rows hides older ones over a wide range of
// keys. A lookup still finds most of them, because the table's Bloom filter shows that it holds no newer row.
import { join } from 'node:path'
import { StrettoError } from '../base/errors/errors.ts'
import { exists } from '../base/process/absent-files.ts'
import { toPromise } from '../base/process/to-promise.ts'
import { hiddenPrefix } from '../state/kv/indexes/hidden-keys.ts'
import { LeaseTable } from '../state/kv/leases/lease-table.ts'
import { readEntryRow } from '../state/kv/table/entry-row.ts'
import {
  allLeasedKeys,
  allLeases,
  leaseSumKey,
  readLease,
  readLeasedKey,
  readLeaseIdBytes,
  writeEndlessLease,
  writeLeasedKey,
  writeLeaseSum
} from '../state/kv/table/lease-rows.ts'
import { isConversionDue } from '../storage/files/compat/convert-state.ts'
import { FileTableDirectory } from '../storage/files/file-table-directory.ts'
import { createStateFiles } from '../storage/files/state-files.ts'
import { RowBatch } from '../storage/lsm/batch.ts'
import { loadManifest, manifestName } from '../storage/lsm/manifest.ts'
import type { CorruptRange, Replacement } from '../storage/lsm/section.ts'
import type { PartitionCheck } from '../storage/lsm/tree.ts'
import {
  allRows,
  entryKey,
  entryKeyText,
  historyRange,
  isSoundRow,
  rowKeyPrefixBytes,
  rowKind
} from '../storage/rows/row-format.ts'
import { type RowStore, storedOnce } from '../storage/rows/row-store.ts'
import type { DirectoryCheck } from './check-directory.ts'
import { checkRows } from './check-state.ts'
import { countQuotasAgain, loadIndexes, mendIndexes } from './salvage-indexes.ts'
import { asDataFault } from './temporary-directory.ts'

/** The entries of a corrupt block. Keys are latin1 text. */
export interface LostRange {
  /** The first key that may be lost. */
  readonly from: string
  /** All lost keys are before this one; null for no end. */
  readonly to: string | null
  /** Lost keys that other rows name. */
  readonly keys: string[]
}

/** A lease that would never expire. */
interface EndlessLease {
  readonly id: ReturnType<typeof readLeaseIdBytes>
  readonly keys: string[]
}

/** What a state has lost. */
export interface StateLosses {
  readonly ranges: LostRange[]
  readonly leases: EndlessLease[]
  /** All users, roles and tokens. */
  users: boolean
  /** True if all quotas are lost. */
  quotas: boolean
  /** True if records or keys of indexes are lost, so that the indexes must be built again. */
  indexes: boolean
}

export interface Salvage {
  /** The check of the directory, with the salvaged state. */
  readonly check: DirectoryCheck
  readonly lost: StateLosses
}

function noLosses(): StateLosses {
  return { ranges: [], leases: [], users: false, quotas: false, indexes: false }
}

/**
 * Salvages the copy of the state in `scratch`, if it is corrupt and the log does not have all of its records. Where
 * that fails, the check stays as it is.
 */
export async function salvageIfNeeded(check: DirectoryCheck, scratch: string): Promise<Salvage> {
  const { state, log, integrityFaults } = check
  const unchanged = { check, lost: noLosses() }
  const beginsAt1 = (log.base?.base.index ?? 0) === 0
  if (state?.kind !== 'key-value' || state.isSound || state.newer || (beginsAt1 && integrityFaults.length === 0))
    return unchanged
  const directory = join(scratch, state.name)
  if (!(await exists(join(directory, manifestName))) && !(await isConversionDue(directory))) return unchanged
  try {
    const lost = await salvageState(directory)
    const files = new FileTableDirectory(directory)
    const salvaged = checkRows(files, loadManifest(files), state.name)
    // Only after the salvage is it known where the state ends. A log that reaches this far has the lost entries, too.
    const end = log.recovered?.blockIndex.tail.index ?? 0
    if (beginsAt1 && salvaged.applied !== null && end >= salvaged.applied.index) return unchanged
    return { check: { ...check, state: salvaged }, lost }
  } catch (error) {
    asDataFault(error)
    return unchanged
  }
}

/** @throws StrettoError CORRUPT if a row is lost that nothing can replace */
async function salvageState(directory: string): Promise<StateLosses> {
  const store = createStateFiles(directory)
  try {
    await toPromise(done => store.open(done))
    const lost = noLosses()
    for (let row: Buffer | null = allRows.from; row !== null; ) {
      const part: Buffer = row
      const { ranges, copied, next } = await toPromise<PartitionCheck>(done => store.check(part, done))
      const replacements = ranges.map(range => soundRows(store, range, lost))
      if (ranges.length > 0 || copied) await toPromise(done => store.repair(part, replacements, done))
      row = next
    }
    const batch = new RowBatch()
    detachLostKeys(store, lost, batch)
    if (lost.ranges.length > 0) countQuotasAgain(store, batch)
    if (store.get(leaseSumKey)?.equals(unknownLeaseSum) === true || lost.leases.length > 0) sumLeasesAgain(store, batch)
    lost.indexes = lost.ranges.length > 0 && loadIndexes(store).isUsed
    if (lost.indexes) mendIndexes(store, key => rangeWith(key, lost.ranges) !== undefined, batch)
    await toPromise(done => store.write(batch, true, done))
    return lost.indexes ? { ...lost, ranges: withoutHiddenKeys(lost.ranges) } : lost
  } finally {
    await toPromise(done => store.close(done)).catch(() => {})
  }
}

/** A corrupt row in a block that can be read. */
export function isSingleKey({ from, to }: LostRange): boolean {
  return to === `${from}\0`
}

/** The entries of the range that can be read; history and effects are not needed. */
function soundRows(store: RowStore, corrupt: CorruptRange, lost: StateLosses): Replacement {
  const { from, to, message } = corrupt
  if (Buffer.compare(from, storedOnce.to) >= 0) return { ...corrupt, rows: otherRows(store, corrupt, lost).pack() }
  if (Buffer.compare(from, storedOnce.from) < 0 || to === null || Buffer.compare(to, storedOnce.to) > 0) {
    throw new StrettoError('CORRUPT', message)
  }
  const batch = new RowBatch()
  if (Buffer.compare(from, historyRange.from) >= 0) return { ...corrupt, rows: batch.pack() }
  const end = Buffer.compare(to, historyRange.from) < 0 ? Buffer.from(to) : historyRange.from
  const keys: string[] = []
  const rows = store.readableRows({ from: Buffer.from(from), to: end })
  while (rows.next()) {
    const key = Buffer.from(rows.key)
    try {
      const value = store.get(key)
      if (value === undefined) continue
      // The conversion of an older state keeps corrupt rows, inside intact blocks.
      if (isSoundRow(key, value)) batch.put(key, value)
      else keys.push(entryKeyText(key))
    } catch {
      keys.push(entryKeyText(key))
    }
  }
  rows.close()
  const range: LostRange = { from: entryKeyText(from), to: end === historyRange.from ? null : entryKeyText(end), keys }
  // A newer row may have replaced a single corrupt one.
  if (keys.length > 0 || !isSingleKey(range)) lost.ranges.push(range)
  return { ...corrupt, rows: batch.pack() }
}

/**
 * Handles the rows of leases, users and quotas. They are stored twice, so their blocks are readable, but the conversion
 * of an older state keeps single rows that were corrupt.
 */
function otherRows(store: RowStore, { from, to }: CorruptRange, lost: StateLosses): RowBatch {
  const batch = new RowBatch()
  const rows = store.rows({ from: Buffer.from(from), to: to === null ? allRows.to : Buffer.from(to) })
  while (rows.next()) {
    const key = Buffer.from(rows.key)
    const value = isSoundRow(key, rows.value) ? rows.value : replacementOf(key, lost)
    if (value !== null) batch.put(key, value)
  }
  rows.close()
  return batch
}

/** Replaces the corrupt row with this key; null if nothing can. */
function replacementOf(key: Buffer, lost: StateLosses): Uint8Array | null {
  switch (key[2]) {
    case rowKind.lease:
      lost.leases.push({ id: readLeaseIdBytes(key, rowKeyPrefixBytes), keys: [] })
      return writeEndlessLease(key)
    case rowKind.leaseKey:
      return writeLeasedKey(key)
    case rowKind.leaseSum:
      return unknownLeaseSum
    case rowKind.auth:
      lost.users = true
      return null
    case rowKind.quotas:
      lost.quotas = true
      return null
    default:
      return null
  }
}

/** A placeholder until the checksum of the leases is computed again. */
const unknownLeaseSum = writeLeaseSum({ count: -1, sum: 0 })

function sumLeasesAgain(store: RowStore, batch: RowBatch): void {
  const leases = new LeaseTable()
  const rows = store.rows(allLeases)
  while (rows.next()) {
    const { id, ...lease } = readLease(rows.key, rows.value)
    leases.load(id, lease)
  }
  rows.close()
  batch.put(leaseSumKey, writeLeaseSum(leases.sum))
}

/** A lease must not name a key that is gone: another entry could take its name, and would end with the lease. */
function detachLostKeys(store: RowStore, { ranges, leases }: StateLosses, batch: RowBatch): void {
  const rows = store.rows(allLeasedKeys)
  while (rows.next()) {
    const { id, key } = readLeasedKey(rows.key, rows.value)
    const entry = store.get(entryKey(key))
    if (entry !== undefined && readEntryRow(key, entry).leaseId === id) {
      leases.find(lease => lease.id === id)?.keys.push(key)
      continue
    }
    batch.del(Buffer.from(rows.key))
    const range = rangeWith(key, ranges)
    if (range !== undefined && !range.keys.includes(key)) range.keys.push(key)
  }
  rows.close()
}

/** The keys of indexes follow from the records, so they are no loss of data. */
function withoutHiddenKeys(ranges: readonly LostRange[]): LostRange[] {
  return ranges
    .filter(({ from }) => from < hiddenPrefix)
    .map(({ from, to, keys }) => ({
      from,
      to: to !== null && to < hiddenPrefix ? to : null,
      keys: keys.filter(key => key < hiddenPrefix)
    }))
}

function rangeWith(key: string, ranges: readonly LostRange[]): LostRange | undefined {
  return ranges.find(({ from, to }) => from <= key && (to === null || key < to))
}
