// Warns an operator when `undo --from` brings back values that a physical compaction may have erased.
import { type Client, StrettoError } from '../../../lib/client/client.ts'
import { isCompacted } from '../../../lib/client/watch/key-changes.ts'
import type { KeyRange } from '../../../lib/protocol/kv/fields.ts'

/**
 * A cluster keeps no record of its erasures. But each one compacts the history, so the values of a revision that can
 * still be read have not been erased, and those of any other revision may have been.
 */
export async function warnOfErasedValues(db: Client<Uint8Array>, range: KeyRange, revision: number): Promise<void> {
  try {
    await db.range({ from: range.from, to: range.to ?? undefined, atRevision: revision, limit: 1 }).toArray()
  } catch (error) {
    // The backup may be that of another cluster, with higher revisions.
    if (!isCompacted(error) && !(error instanceof StrettoError && error.code === 'FUTURE_REVISION')) throw error
    process.stderr.write(
      `warning: only the backup has the values of revision ${revision}: ` +
        "any that 'compact --physical' has erased since would return\n"
    )
  }
}
