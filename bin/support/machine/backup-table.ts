// Reads one table of a defined machine from a backup file, in pages and with the cursors of a node.
//
// The rule: no row is returned before the whole file is verified, and the memory does not grow with the file.
import { quote, shorten } from '../../../lib/base/errors/message-text.ts'
import type { ListedRow } from '../../../lib/machine/administration.ts'
import { listedRow, listingCursorAt, listingStart } from '../../../lib/machine/run/inspection.ts'
import { keySpace, nameIn, rangeUnder, type StoredRange, tablePrefix } from '../../../lib/machine/run/rows/keys.ts'
import type { StoredRow } from '../../../lib/machine/run/rows/stored-rows.ts'
import { readBackup } from '../../../lib/offline/backup-file.ts'
import { readBackupRows } from '../../../lib/offline/backup-rows.ts'
import type { BackupKeys } from '../../../lib/storage/backup/encryption.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'
import type { ReadPage } from './listing.ts'

interface BackupTable {
  readonly file: string
  readonly keys: BackupKeys
  readonly name: string
  /** The encoded beginning of the wanted keys. */
  readonly prefix: string
  readonly after: string | undefined
}

const pageBytesWanted = 262_144

/** Calls `use` with a function that returns the next page each time, and then closes the file. */
export async function useBackupTable(
  { file, keys, name, prefix, after }: BackupTable,
  use: (readPage: ReadPage<ListedRow>) => Promise<void>
): Promise<void> {
  const table = tablePrefix(name)
  const whole = rangeUnder(table + prefix)
  const range = { ...whole, from: listingStart([whole], after) }
  const { snapshot } = await readBackup(file, keys)
  await verifyRows(snapshot(), name)
  const rows = rowsInRange(snapshot(), range)
  try {
    let next = await rows.next()
    await use(async ({ limit }) => {
      const items: ListedRow[] = []
      for (let bytes = 0; !next.done && items.length < limit && bytes < pageBytesWanted; next = await rows.next()) {
        items.push(listedRow(table, next.value))
        bytes += next.value.value.length
      }
      return { items, cursor: next.done ? null : listingCursorAt(next.value) }
    })
  } finally {
    await rows.return()
  }
}

/** A backup has no declarations, so an empty table looks like a mistyped name, which must not pass as an export. */
async function verifyRows(snapshot: AsyncIterable<Uint8Array>, wantedTable: string): Promise<void> {
  const tables = new Set<string>()
  for await (const rows of readBackupRows(snapshot))
    for (const { key } of rows) if (key[0] === keySpace.row) tables.add(nameIn(key))
  if (tables.has(wantedTable)) return
  const others = tables.size === 0 ? 'nor of any other' : `only of ${shorten([...tables].join(', '))}`
  throw new CommandError(exitCode.notFound, `the backup has no rows of a table ${quote(wantedTable)}, ${others}`)
}

async function* rowsInRange(
  snapshot: AsyncIterable<Uint8Array>,
  { from, to }: StoredRange
): AsyncGenerator<StoredRow, void> {
  for await (const rows of readBackupRows(snapshot)) {
    for (const row of rows) {
      if (row.key >= to) return
      if (row.key >= from) yield row
    }
  }
}
