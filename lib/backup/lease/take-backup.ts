// The claim of the next generation by an ephemeral node. It counts only if the owner can have no lease any more.
//
// The node has seen one head for longer than a lease. It creates the record, and reads the head again. If that has
// changed, the owner has a new lease, and the claim is void. It still keeps the owner from renewing that lease, so the
// void generation is taken over like any other silent one, and its successor begins with all that the owner has
// uploaded.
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

export interface Takeover {
  readonly store: ObjectStore
  /** It has watched the owner until it has stopped. */
  readonly watch: OwnerWatch
  readonly secrets: PeerSecrets
  readonly cluster: string
  /** The first membership, in base64. */
  readonly founders: string
  /** The generation only ends its parent, and is closed at once. */
  readonly isEnd?: true
  /** Milliseconds since 1970. */
  readonly time: number
  /** Called just before the claim becomes valid. It stays void if this returns false. */
  readonly confirm?: (claimed: Generation) => boolean | Promise<boolean>
}

/**
 * A cluster that was restored or recovered by hand begins one `revisionOffset` higher, and may have been lost before it
 * claimed a generation. Its revisions are skipped too.
 */
export const revisionStep = 2 * revisionOffset
const headAttempts = 6

/** Null if the owner runs, if another node was first, or if the claim is void. */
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
  const record = { cluster, parent, revision, time, founders, isEphemeral: true, isEnd } as const
  const claimed = await claimGeneration(store, (owner?.number ?? 0) + 1, record, secrets)
  // The record may be that of an earlier attempt, which has arrived late.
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
