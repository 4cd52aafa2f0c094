// Reads the stored rows of a defined machine from the snapshot in a backup, without restoring it.
import { refuseInput, StrettoError } from '../base/errors/errors.ts'
import { crcBytes, entryKeyText, rowKind } from '../storage/rows/row-format.ts'
import { StreamReader } from '../storage/rows/snapshot-stream.ts'
import { machineKindOf } from './state-directory.ts'

type BackupRows = Iterable<{ readonly key: string; readonly value: Uint8Array }>

/**
 * Yields the verified rows of each piece, in the order of their keys. Read all of them before you ask for the next.
 * @throws StrettoError CORRUPT; BAD_REQUEST if the snapshot belongs to another kind of machine
 */
export async function* readBackupRows(snapshot: AsyncIterable<Uint8Array>): AsyncGenerator<BackupRows> {
  const reader = new StreamReader()
  let isFirst = true
  for await (const piece of snapshot) {
    if (isFirst && machineKindOf(piece) !== 'defined')
      refuseInput('the backup holds the key-value store or a deterministic machine, not a machine of defineMachine')
    isFirst = false
    reader.push(piece)
    yield rowsIn(reader)
    reader.copyRemainder()
  }
  if (!reader.ended) throw new StrettoError('CORRUPT', 'the snapshot in the backup is incomplete')
}

function* rowsIn(reader: StreamReader): BackupRows {
  for (let row = reader.next(); row !== null; row = reader.next()) {
    const [key, value] = row
    if (key[2] === rowKind.entry) yield { key: entryKeyText(key), value: value.subarray(0, -crcBytes) }
  }
}
