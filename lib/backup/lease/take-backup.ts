// Takes a continuous backup over for an ephemeral node, by claiming its next generation.
//
// The previous owner may serve for the length of a lease after each write of its heartbeat object, the head. So the
// takeover has four steps (`docs/internals/backup.md` has a diagram):
//
// 1. The caller watches the head until it is closed, or has not changed for longer than a lease.
// 2. The node creates the record of the next generation. From then on, the owner cannot renew its lease.
// 3. The node reads the owner's head again, because the owner may have renewed its lease just before step 2.
// 4. If the head is unchanged, the node writes a head for its own generation, which makes the claim valid.
//
// Without step 4 the claim is void, and nobody writes into that generation. A later attempt claims the one after it,
// and begins with everything that the owner has uploaded by then.

import { type MachineMark, markOf } from '../../base/machine-mark.ts'
import { revisionOffset } from '../../offline/adopt-state.ts'
import {
  type BackupHead,
  claimGeneration,
  type Generation,
  readLineageEnd,
  writeBackupHead
} from '../objects/lineage.ts'
import { fingerprintsOf, type PeerSecrets } from '../objects/secret-fingerprints.ts'
import { highestRevision, planTakeover } from '../restore/restore-plan.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import type { OwnerWatch } from './owner-watch.ts'

export interface Takeover extends MachineMark {
  readonly store: ObjectStore
  /** The watch by which the caller has found that the owner has stopped. */
  readonly watch: OwnerWatch
  readonly secrets: PeerSecrets
  readonly cluster: string
  /** The first membership of the new cluster, in base64. */
  readonly founders: string
  /** The caller claims the generation only to end a cluster that has lost its majority. It is closed immediately. */
  readonly isEnd?: true
  /** Milliseconds since 1970. */
  readonly time: number
  /** Called just before the claim becomes valid. It stays void if this returns false. */
  readonly confirm?: (claimed: Generation) => boolean | Promise<boolean>
}

/**
 * How far a new cluster begins above the highest revision in the backup. One `revisionOffset` skips the revisions that
 * the owner may have issued after its last upload. The second skips those of a cluster that an operator may have
 * restored by hand, and that was lost before it wrote to the backup.
 */
export const revisionStep = 2 * revisionOffset
const headAttempts = 6

/** Returns the claimed generation; null if the owner runs, if another node was first, or if the claim is void. */
export async function takeBackup(takeover: Takeover): Promise<Generation | null> {
  const { store, watch, cluster, founders, isEnd, time, confirm = () => true } = takeover
  const lineage = await readLineageEnd(store)
  const owner = lineage.at(-1)
  const sign = owner === undefined ? '' : watch.lastSignOf(owner)
  if (sign === null) return null
  const isSilent = async (): Promise<boolean> => owner === undefined || watch.isUnchanged(owner, sign)
  const plan = owner === undefined ? null : await planTakeover(store, lineage, owner)
  const parent = plan && { cluster: plan.generation.cluster, generation: plan.generation.number, index: plan.index }
  const revision = parent === null ? 0 : (await highestRevision(store, lineage)) + revisionStep
  if (!(await isSilent())) return null
  const secrets = fingerprintsOf(takeover.secrets, cluster)
  const machineVersion = parent === null ? undefined : watch.neededVersion
  const record = { cluster, parent, revision, time, founders, isEphemeral: true, isEnd, machineVersion } as const
  const claimed = await claimGeneration(store, (owner?.number ?? 0) + 1, { ...record, ...markOf(takeover) }, secrets)
  // If `time` differs, the record comes from an earlier attempt of this node, and may name outdated data.
  if (claimed.cluster !== cluster || claimed.time !== time) return null
  if (!(await isSilent()) || !(await confirm(claimed))) return null
  await writeUnusedHead(store, claimed, secrets, isEnd === true)
  return claimed
}

/** Closes a generation whose cluster has never run, so that the next instance need not wait for its silence. */
export function closeUnused(store: ObjectStore, claimed: Generation, secrets: PeerSecrets): Promise<void> {
  return writeUnusedHead(store, claimed, fingerprintsOf(secrets, claimed.cluster), true)
}

async function writeUnusedHead(
  store: ObjectStore,
  claimed: Generation,
  secrets: BackupHead['secrets'],
  isClosed: boolean
): Promise<void> {
  const head = { isClosed, revision: claimed.revision, promised: 0, restorable: null, secrets }
  for (let nonce = 1; ; nonce++) {
    try {
      return await writeBackupHead(store, claimed, { nonce, ...head }, true)
    } catch (error) {
      if (nonce === headAttempts) throw error
    }
  }
}
