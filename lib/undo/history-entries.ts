// Reads the entries of an earlier revision from the history of the running cluster.
import type { EarlierEntry } from '../backup/restore/past-entries.ts'
import type { Client } from '../client/client.ts'
import type { KeyRange } from '../protocol/kv/fields.ts'

/** @throws StrettoError COMPACTED */
export async function* entriesInHistory(
  db: Client<Uint8Array>,
  { from, to }: KeyRange,
  atRevision: number
): AsyncGenerator<EarlierEntry> {
  for await (const { key, keyBytes, value, leaseId, leaseIdText } of db.range({
    from,
    to: to ?? undefined,
    atRevision
  }))
    yield { key: keyBytes ?? Buffer.from(key), value, leaseId: leaseIdText ?? leaseId, expiresAt: null }
}
