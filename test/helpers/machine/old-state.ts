// A state in the form in which older versions keep it: whatever the machine writes to its tables also goes to LevelDB.
import { rmSync } from 'node:fs'
import type { Done } from '../../../lib/base/env.ts'
import { createStateDatabase } from '../../../lib/storage/files/compat/state-database.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { OrderedRows, RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { deletionLength, keyLengthAt, rowEnd, rowHeaderBytes, valueLengthAt } from '../../../lib/storage/lsm/row.ts'
import { isFlushRow, readFlushRow, revisionOfFlushRow, writePacked } from '../../../lib/storage/rows/row-format.ts'
import type { RowStore } from '../../../lib/storage/rows/row-store.ts'

type OldDatabase = ReturnType<typeof createStateDatabase>

/**
 * `path`: the directory of LevelDB. The tables lie in a directory beside it, so that the machine can go on with them.
 */
export function createOldState(path: string): RowStore {
  const tables = createStateFiles(tablesOf(path))
  const old = createStateDatabase(path)
  let flushed = 0
  const both = {
    open: (done: Done) => settle(old.open(), () => tables.open(done)),
    close: (done: Done) => settle(old.close(), () => tables.close(done)),
    write(batch: RowBatch, synced: boolean, done: Done) {
      const copy = new RowBatch()
      copy.append(batch)
      settle(
        writeOld(old, copy, flushed, revision => (flushed = revision)),
        () => tables.write(batch, synced, done)
      )
    }
  }
  return new Proxy<RowStore>(tables, {
    get(target, name) {
      if (name in both) return both[name as keyof typeof both]
      const member: unknown = Reflect.get(target, name, target)
      return typeof member === 'function' ? member.bind(target) : member
    }
  })
}

/** The row of a flush as older versions write it: it names the revision of the flush before. */
export function withPredecessor(key: Uint8Array, row: Uint8Array, previous: number): Uint8Array {
  const { index, term } = readFlushRow(key, row).last
  return writePacked(key, [index, term, previous])
}

async function writeOld(old: OldDatabase, batch: RowBatch, previous: number, flushed: (revision: number) => void) {
  const rows = new OrderedRows(batch.pack())
  const changes = old.batch()
  while (rows.next()) {
    const { bytes, row } = rows
    const valueAt = row + rowHeaderBytes + keyLengthAt(bytes, row)
    const key = bytes.subarray(row + rowHeaderBytes, valueAt)
    const value = bytes.subarray(valueAt, rowEnd(bytes, row))
    if (valueLengthAt(bytes, row) === deletionLength) changes.del(key)
    else if (isFlushRow(key)) {
      changes.put(key, withPredecessor(key, value, previous))
      flushed(revisionOfFlushRow(key))
    } else changes.put(key, value)
  }
  await changes.write({ sync: true })
}

function settle(promise: Promise<void>, then: () => void): void {
  void promise.then(then)
}

export function removeTables(path: string): void {
  rmSync(tablesOf(path), { recursive: true, force: true })
}

function tablesOf(path: string): string {
  return `${path}-tables`
}
