// The lease by which an ephemeral node knows that no other cluster has taken its continuous backup over. This file
// holds only the state and the rules. `head-keeper.ts` makes the requests, and `docs/internals/backup.md` has a
// diagram.
//
// A cluster takes a backup over by claiming the next generation of it (`take-backup.ts`). To rule that out, the leader
// writes its heartbeat object, the head, and then looks for a later generation. If there is none, it has a lease,
// counted from when it sent the head. The other cluster waits until the head has not changed for longer than a lease,
// claims the generation, and reads the head again. Both write before they read, so at least one sees the other.
//
// Invariants:
// - Below three voters, a leader commits and confirms reads only with the lease.
// - Three or more voters never wait for the store. They stop when they see a later generation.
// - If the lease is still valid after an upload, the next generation begins with the uploaded records.

import type { Index } from '../../raft/types.ts'
import { baseOf } from '../objects/catalog.ts'
import type { Generation } from '../objects/lineage.ts'
import { type BackupPace, intervals } from '../pace.ts'

/**
 * A moment as both clocks show it. Neither is enough alone: the monotonic clock (`now`) may stand still while the
 * computer is suspended, and the wall clock may be set back.
 */
export interface Instant {
  readonly now: number
  readonly wall: number
}

/** What a node knows about the right of its cluster to write into the backup. */
export type Tenure =
  | { readonly name: 'unknown' }
  /** The cluster has no generation in the backup yet, and may begin one. */
  | { readonly name: 'unclaimed' }
  /** The cluster must not begin a generation, for example because the backup belongs to an unrelated cluster. */
  | { readonly name: 'barred'; readonly reason: string }
  | { readonly name: 'owner'; readonly generation: Generation }
  /** The cluster `successor` has taken the backup over by claiming a later generation. */
  | { readonly name: 'replaced'; readonly generation: Generation; readonly successor: string }

export interface BackupLease {
  readonly tenure: Tenure
  /** The start of the last check that found no later generation; null before the first one. */
  readonly lookedAt: Instant | null
  /** The start of the last such check that wrote the head first. The lease is counted from this moment. */
  readonly renewedAt: Instant | null
  /** The node is stopping. It commits nothing more, because its last upload could miss such a record. */
  readonly isReleased: boolean
  /** The backup can be restored up to here; null while it cannot be restored at all. */
  readonly keptIndex: Index | null
  /** On a leader: when the backup last had all acknowledged writes, or when the node began to lead. */
  readonly keptAt: number | null
}

export type BackupLeaseEvent =
  | { readonly kind: 'found'; readonly tenure: Tenure }
  /** A check that began `at` this time has found no later generation. `hasRenewed`: it wrote the head first. */
  | { readonly kind: 'looked'; readonly at: Instant; readonly hasRenewed: boolean }
  /** The backup can be restored up to `index`. */
  | { readonly kind: 'kept'; readonly index: Index }
  /** Sets `keptAt`. The time is null when the node stops leading. */
  | { readonly kind: 'current'; readonly at: number | null }
  | { readonly kind: 'released' }

export interface BackupLeaseTerms {
  readonly url: string
  readonly pace: BackupPace
  /** Below three voters, a record is committed only when it is in the backup. */
  readonly waitForBackup: boolean
}

const votersWithoutLease = 3
/**
 * Uploads count as late after this many of their intervals, usually 4 s. That is less than the default timeout of a
 * write, so the cause is known by the time that a write fails.
 */
const uploadsUntilLate = 2

export const noBackupLease: BackupLease = {
  tenure: { name: 'unknown' },
  lookedAt: null,
  renewedAt: null,
  isReleased: false,
  keptIndex: null,
  keptAt: null
}

/** Returns the lease after an event. Requests overlap, so an outdated event must not undo a newer one. */
export function advanceBackupLease(lease: BackupLease, event: BackupLeaseEvent): BackupLease {
  switch (event.kind) {
    case 'found': {
      const { tenure } = event
      if (lease.tenure.name === 'replaced' || (lease.tenure.name === 'owner' && !('generation' in tenure))) return lease
      const base = 'generation' in tenure ? baseOf(tenure.generation) : null
      return { ...lease, tenure, keptIndex: lease.keptIndex ?? base?.index ?? null }
    }
    case 'looked': {
      const later = (known: Instant | null): Instant => (known !== null && known.now > event.at.now ? known : event.at)
      return {
        ...lease,
        lookedAt: later(lease.lookedAt),
        ...(event.hasRenewed && { renewedAt: later(lease.renewedAt) })
      }
    }
    case 'kept':
      return { ...lease, keptIndex: Math.max(lease.keptIndex ?? 0, event.index) }
    case 'current':
      return { ...lease, keptAt: event.at }
    case 'released':
      return { ...lease, isReleased: true }
  }
}

/** Whether less than the length of a lease has passed between `since` and `at`, by both clocks. */
export function isRecent({ headMs }: BackupPace, since: Instant | null, at: Instant): boolean {
  return since !== null && Math.max(at.now - since.now, at.wall - since.wall) < intervals.lease * headMs
}

/** Whether the leader of a cluster with this number of voters serves only while it has the lease. */
export function needsBackupLease(voters: number): boolean {
  return voters < votersWithoutLease
}

/** Whether the leader of a cluster with this number of voters must upload a record before it commits it. */
export function waitsForUploads({ waitForBackup }: BackupLeaseTerms, voters: number): boolean {
  return waitForBackup && needsBackupLease(voters)
}

/** Returns the highest index that the leader may commit now; null if it may neither commit nor confirm reads. */
export function commitLimit(terms: BackupLeaseTerms, lease: BackupLease, voters: number, at: Instant): Index | null {
  const { tenure, keptIndex } = lease
  if (tenure.name === 'replaced' || lease.isReleased) return null
  if (!needsBackupLease(voters) || tenure.name === 'unclaimed') return Number.POSITIVE_INFINITY
  if (!isRecent(terms.pace, lease.renewedAt, at)) return null
  // Before the first full backup, commits cannot wait for uploads, because that backup itself needs a committed record.
  // `writeRefusal` keeps the writes of clients out until then.
  return terms.waitForBackup && keptIndex !== null ? keptIndex : Number.POSITIVE_INFINITY
}

/** Returns why the leader must refuse new writes, which it could not back up in time; null if it may accept them. */
export function writeRefusal(
  { url, pace, waitForBackup }: BackupLeaseTerms,
  lease: BackupLease,
  voters: number,
  now: number
): string | null {
  const { tenure, keptIndex, keptAt } = lease
  if (!needsBackupLease(voters)) return null
  if (keptIndex !== null) {
    const isBehind = keptAt !== null && now - keptAt > intervals.lease * pace.headMs
    return isBehind
      ? `with fewer than three voters, the cluster accepts writes only while it can upload them to ${url}`
      : null
  }
  if (tenure.name === 'unknown') return `this node has not reached ${url} yet`
  // A cluster that began empty refuses writes until its first full backup, which is small. One that had data before it
  // got this backup keeps accepting them, because its first full backup may take long.
  const beganEmpty = 'generation' in tenure && tenure.generation.isEphemeral === true
  return beganEmpty || waitForBackup ? `the cluster accepts writes when its first full backup is in ${url}` : null
}

/**
 * Returns why the backup keeps the leader from serving now; null if it does not. Serving differs from being ready:
 * three voters serve even while their tenure is unknown or barred, although none of them is ready then.
 * @param isFailing - A request to the store has failed. Uploads that are merely slow are no obstacle.
 */
export function servingObstacle(
  terms: BackupLeaseTerms,
  lease: BackupLease,
  voters: number,
  at: Instant,
  isFailing: boolean
): string | null {
  if (commitLimit(terms, lease, voters, at) === null || writeRefusal(terms, lease, voters, at.now) !== null)
    return backupLeaseReason(terms, lease, voters, at)
  // With `waitForBackup`, writes stall as soon as uploads fail, so the cause is reported before the lease has ended.
  const isLate = lease.keptAt !== null && at.now - lease.keptAt > uploadsUntilLate * terms.pace.uploadMs
  return isLate && isFailing && waitsForUploads(terms, voters)
    ? `with fewer than three voters, writes wait until they are uploaded to ${terms.url}`
    : null
}

/**
 * Returns why the backup keeps a node from being ready; null if it does not.
 * @param leads - The number of voters if this node is the leader, and otherwise null.
 */
export function backupLeaseReason(
  terms: BackupLeaseTerms,
  lease: BackupLease,
  leads: number | null,
  at: Instant
): string | null {
  const { tenure } = lease
  if (tenure.name === 'unknown') return `this node has not reached ${terms.url} yet`
  if (tenure.name === 'barred') return tenure.reason
  if (tenure.name === 'replaced') return `cluster ${tenure.successor} has taken over ${terms.url}`
  if (leads === null) return null
  if (commitLimit(terms, lease, leads, at) !== null) return writeRefusal(terms, lease, leads, at.now)
  return `with fewer than three voters, the cluster waits until it reaches ${terms.url}`
}
