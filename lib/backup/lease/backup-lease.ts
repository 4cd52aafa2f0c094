// The lease by which an ephemeral node knows that no other cluster has taken its continuous backup over. It is a state
// machine without clock or network: `head-keeper.ts` makes the requests, and `take-backup.ts` is the other side.
//
// The leader writes the head, and then looks for a later generation. If there is none, it has a lease from the time at
// which it sent the head. A taker waits for longer than a lease, claims the next generation, and reads the head again.
// So either the leader sees the claim, or the taker sees the head.
//
// Invariants:
// - Below three voters, a leader commits and confirms reads only with the lease.
// - Three or more voters never wait for the store. They stop when they see a later generation.
// - What was uploaded before a moment at which the lease was valid is part of every later generation.

import type { Index } from '../../raft/types.ts'
import type { Generation } from '../objects/lineage.ts'
import { type BackupPace, intervals } from '../pace.ts'
import { baseOf } from '../restore/restore-plan.ts'

/** The monotonic clock may stand still while the computer is suspended, and the wall clock may be set back. */
export interface Instant {
  readonly now: number
  readonly wall: number
}

/** What the location of the backup is to this cluster. */
export type Tenure =
  | { readonly name: 'unknown' }
  /** The cluster has no generation there yet, and may begin one. */
  | { readonly name: 'unclaimed' }
  /** The cluster has no generation there, and must not begin one. */
  | { readonly name: 'barred'; readonly reason: string }
  | { readonly name: 'owner'; readonly generation: Generation }
  /** `successor`: the cluster that has claimed a later generation. */
  | { readonly name: 'replaced'; readonly generation: Generation; readonly successor: string }

export interface BackupLease {
  readonly tenure: Tenure
  /** When the last request began that has shown no later generation, and the last one that has written a head first. */
  readonly lookedAt: Instant | null
  readonly renewedAt: Instant | null
  /** The node stops, and commits nothing that its last upload could miss. */
  readonly isReleased: boolean
  /** The backup can be restored up to here; null while it cannot be restored at all. */
  readonly keptIndex: Index | null
  /** On a leader: when the backup last had all acknowledged writes, or when the node began to lead. */
  readonly keptAt: number | null
}

export type BackupLeaseEvent =
  | { readonly kind: 'found'; readonly tenure: Tenure }
  /** There was no later generation. `hasRenewed`: a new head was stored between `at` and the look. */
  | { readonly kind: 'looked'; readonly at: Instant; readonly hasRenewed: boolean }
  /** The backup can be restored up to `index`. */
  | { readonly kind: 'kept'; readonly index: Index }
  | { readonly kind: 'current'; readonly at: number | null }
  | { readonly kind: 'released' }

export interface BackupLeaseTerms {
  readonly url: string
  readonly pace: BackupPace
  /** Below three voters, a record is committed only when it is in the backup. */
  readonly waitForBackup: boolean
}

const votersWithoutLease = 3
/** In intervals of the uploads. The usual 4 s are less than the default timeout of a write. */
const uploadsUntilLate = 2

export const noBackupLease: BackupLease = {
  tenure: { name: 'unknown' },
  lookedAt: null,
  renewedAt: null,
  isReleased: false,
  keptIndex: null,
  keptAt: null
}

/** Requests overlap, so an event may be older than what the lease knows already. */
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

/** Whether less than the length of a lease has passed, by both clocks. */
export function isRecent({ headMs }: BackupPace, since: Instant | null, at: Instant): boolean {
  return since !== null && Math.max(at.now - since.now, at.wall - since.wall) < intervals.lease * headMs
}

/** Whether a leader of so many voters serves only while it has the lease. */
export function needsBackupLease(voters: number): boolean {
  return voters < votersWithoutLease
}

/** Whether the backup stands in for the missing majority of a leader of so many voters. */
export function waitsForUploads({ waitForBackup }: BackupLeaseTerms, voters: number): boolean {
  return waitForBackup && needsBackupLease(voters)
}

/** How far a leader of so many voters may commit; null if it may not confirm reads either. */
export function commitLimit(terms: BackupLeaseTerms, lease: BackupLease, voters: number, at: Instant): Index | null {
  const { tenure, keptIndex } = lease
  if (tenure.name === 'replaced' || lease.isReleased) return null
  if (!needsBackupLease(voters) || tenure.name === 'unclaimed') return Number.POSITIVE_INFINITY
  if (!isRecent(terms.pace, lease.renewedAt, at)) return null
  // The first full backup needs a committed record. Writes are refused until it is complete.
  return terms.waitForBackup && keptIndex !== null ? keptIndex : Number.POSITIVE_INFINITY
}

/** Why a leader of so many voters must refuse writes, which it could not keep; null if it need not. */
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
  // A cluster that brings its data along may need a long time for its first full backup.
  const beganEmpty = 'generation' in tenure && tenure.generation.isEphemeral === true
  return beganEmpty || waitForBackup ? `the cluster accepts writes when its first full backup is in ${url}` : null
}

/**
 * Why a leader of so many voters does not serve now; null if it does. Three voters serve with a tenure that keeps each
 * of them from being ready.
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
  // Writes stop as soon as the uploads do, which is long before the lease ends.
  const isLate = lease.keptAt !== null && at.now - lease.keptAt > uploadsUntilLate * terms.pace.uploadMs
  return isLate && isFailing && waitsForUploads(terms, voters)
    ? `with fewer than three voters, writes wait until they are uploaded to ${terms.url}`
    : null
}

/** Why the backup keeps a node from being ready; null if it does not. `leads`: the voters of a leader, else null. */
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
