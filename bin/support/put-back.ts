// Puts earlier entries back into a running cluster, each only if its key is absent, and with the time that it had left.

import type { EarlierEntry } from '../../lib/backup/restore/past-entries.ts'
import { StrettoError } from '../../lib/base/errors.ts'
import type { Client } from '../../lib/client/client.ts'
import { putValue } from '../../lib/etcd/copy/put-value.ts'
import type { LeaseId } from '../../lib/protocol/kv/fields.ts'

/**
 * What becomes of an entry. It is `kept` if its key exists, and `unknownTtl` if its lease is gone
 * and its ttl is unknown.
 */
export type Outcome = 'restored' | 'kept' | 'expired' | 'unknownTtl'

export interface PutBackTerms {
  /** False only finds out what would happen. */
  readonly writes: boolean
  /** For entries whose remaining time is unknown, in milliseconds; without it they are left out. */
  readonly ttlMs: number | undefined
}

const batchEntriesMax = 500
const batchBytesMax = 4_194_304
/** The shortest ttl that a put accepts. */
const ttlMsMin = 1_000

export async function* putBack(
  db: Client<Uint8Array>,
  entries: AsyncIterable<EarlierEntry>,
  terms: PutBackTerms
): AsyncGenerator<readonly [EarlierEntry, Outcome]> {
  for await (const batch of batchesOf(entries)) {
    const leaseIds = [...new Set(batch.map(({ leaseId }) => leaseId))].filter(id => id !== 0)
    const leases = await Promise.all(leaseIds.map(id => db.leases.ttl(id)))
    const living = new Set(leaseIds.filter((_, at) => leases[at] !== null))
    yield* await Promise.all(batch.map(async entry => [entry, await putEntryBack(db, entry, living, terms)] as const))
  }
}

async function putEntryBack(
  db: Client<Uint8Array>,
  { key, value, leaseId, expiresAt }: EarlierEntry,
  living: ReadonlySet<LeaseId>,
  { writes, ttlMs }: PutBackTerms
): Promise<Outcome> {
  if ((await db.get(key)) !== null) return 'kept'
  const isLeaseGone = leaseId !== 0 && !living.has(leaseId)
  const leftMs = expiresAt === null ? ttlMs : Math.floor(expiresAt - Date.now())
  if (isLeaseGone && leftMs === undefined) return 'unknownTtl'
  if (isLeaseGone && leftMs! < ttlMsMin) return 'expired'
  if (!writes) return 'restored'
  const expiry = isLeaseGone ? { ttl: leftMs } : { lease: leaseId === 0 ? undefined : leaseId }
  try {
    return (await putValue(db, key, value, { ifAbsent: true, ...expiry })) ? 'restored' : 'kept'
  } catch (error) {
    if (error instanceof StrettoError && error.code === 'LEASE_NOT_FOUND') return 'expired'
    throw error
  }
}

async function* batchesOf(entries: AsyncIterable<EarlierEntry>): AsyncGenerator<readonly EarlierEntry[]> {
  let batch: EarlierEntry[] = []
  let bytes = 0
  for await (const entry of entries) {
    batch.push(entry)
    bytes += entry.value.length
    if (batch.length < batchEntriesMax && bytes < batchBytesMax) continue
    yield batch
    batch = []
    bytes = 0
  }
  if (batch.length > 0) yield batch
}
