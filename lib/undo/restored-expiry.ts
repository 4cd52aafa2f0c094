// Decides when a restored key expires, if its entry had a lease.
import type { EarlierEntry } from '../backup/restore/past-entries.ts'
import type { Client } from '../client/client.ts'
import type { PutOptions } from '../client/options.ts'
import { ttlMsMin } from '../protocol/kv/commands.ts'
import type { LeaseId } from '../protocol/kv/fields.ts'

/** The options of the put that restores a key, or the reason why there is no such put. */
export type RestoredExpiry = Pick<PutOptions, 'lease' | 'ttl'> | 'expired' | 'unknownTtl'

export interface ExpiryTerms {
  /** The leases that still exist. */
  readonly living: ReadonlySet<LeaseId>
  /** The wall clock, in milliseconds since 1970. */
  readonly now: number
  /** The ttl for entries whose remaining time is unknown, in milliseconds. */
  readonly ttlMs: number | undefined
}

/** A key returns to its lease if that still exists. Otherwise it gets a ttl that ends when the lease was to end. */
export function restoredExpiry(
  { leaseId, expiresAt }: Pick<EarlierEntry, 'leaseId' | 'expiresAt'>,
  { living, now, ttlMs }: ExpiryTerms
): RestoredExpiry {
  if (leaseId === 0) return {}
  if (living.has(leaseId)) return { lease: leaseId }
  const ttl = expiresAt === null ? ttlMs : Math.floor(expiresAt - now)
  if (ttl === undefined) return 'unknownTtl'
  return ttl < ttlMsMin ? 'expired' : { ttl }
}

/** Asks the cluster which leases of the entries still exist. */
export async function livingLeases(
  db: Client<Uint8Array>,
  entries: readonly Pick<EarlierEntry, 'leaseId'>[]
): Promise<Set<LeaseId>> {
  const leaseIds = [...new Set(entries.map(({ leaseId }) => leaseId))].filter(id => id !== 0)
  const leases = await Promise.all(leaseIds.map(id => db.leases.ttl(id)))
  return new Set(leaseIds.filter((_, at) => leases[at] !== null))
}
