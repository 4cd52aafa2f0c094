// The history that may come with a snapshot of rows: msgpack [compaction revision, [key, value, key, value, ...]].
import { FieldReader, malformedField } from '../../protocol/fields.ts'
import { pack } from '../../protocol/msgpack.ts'
import { isRowKey, type RowPair, rowKind, verifyRow } from './row-format.ts'

interface SnapshotHistory {
  /** The oldest revision that can be read with these rows. */
  readonly compacted: number
  readonly rows: readonly RowPair[]
}

const historyKinds: readonly number[] = [rowKind.history, rowKind.effects, rowKind.flush]

export function writeSnapshotHistory({ compacted, rows }: SnapshotHistory): Uint8Array {
  return pack([compacted, rows.flat()])
}

/** @throws StrettoError BAD_REQUEST or CORRUPT */
export function readSnapshotHistory(bytes: Uint8Array): SnapshotHistory {
  const fields = FieldReader.of(bytes)
  const compacted = fields.integer()
  const parts = new FieldReader(fields.next())
  fields.end()
  const rows: RowPair[] = []
  while (parts.left > 0) {
    const key = parts.bytes(1, bytes.length)
    const value = parts.bytes(1, bytes.length)
    if (!isRowKey(key) || !historyKinds.includes(key[2]!)) throw malformedField('a row that is no history')
    verifyRow(key, value)
    rows.push([key, value])
  }
  return { compacted, rows }
}
