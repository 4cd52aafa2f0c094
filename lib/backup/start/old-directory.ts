// Decides what becomes of the data directory of an ephemeral node that has survived after all, for example a restart of
// its container. Other instances do not wait for such a disk, so they may have begun a new cluster from the backup.
//
// The directory may be the only other copy of the data. It is given up only if the backup can be read completely, and
// has all that the node has had: because the node has said so at its end, or because the backup is closed and reaches
// the last term that the node has known.
import { UsageError } from '../../base/usage-error.ts'
import type { Term } from '../../raft/types.ts'
import type { Directory } from '../../storage/log/directory.ts'
import { endMark, hasMark } from '../lease/directory-marks.ts'
import { findGenerationOf, isGenerationClosed, readBackupHead, readLineageEnd } from '../objects/lineage.ts'
import { openStateObject, uploadedBlocks } from '../restore/read-objects.ts'
import { planTakeover, type RestorePlan } from '../restore/restore-plan.ts'
import type { ObjectStore } from '../stores/object-store.ts'

interface OldDirectoryParts {
  readonly store: ObjectStore
  readonly warn: (line: string) => void
}

/**
 * True if the directory is to be erased, false if the node continues with it. `cluster` and `term` are its own.
 * @throws UsageError if another cluster has taken over, and the directory may hold writes that the backup does not
 */
export async function isReplacedByBackup(
  { store, warn }: OldDirectoryParts,
  directory: Directory,
  cluster: string,
  term: Term
): Promise<boolean> {
  const hasEnded = await hasMark(directory, endMark(cluster))
  const end = await readLineageEnd(store)
  const own = await findGenerationOf(store, end, cluster)
  const owner = end.at(-1)
  if (hasEnded && owner === undefined) throw new Error(`${store.url} no longer has the backup of cluster ${cluster}`)
  if (own === null && !hasEnded) {
    warn(
      `${store.url} has no backup of cluster ${cluster}, so the node continues with its data directory: check the location`
    )
    return false
  }
  const isClosed = own !== null && (await isGenerationClosed(store, own, await readBackupHead(store, own)))
  // The generation of a node that has ended long ago may have been removed.
  const reached = hasEnded || isClosed ? await readToEnd(store, await planTakeover(store, end, own ?? owner!)) : null
  // A voter that has run again since the close has begun a later term.
  if (!hasEnded && (reached === null || term > reached)) {
    // After a void claim, the node uploads its last writes before it ends.
    const isVoid = owner!.number === own!.number + 1 && (await readBackupHead(store, owner!))?.nonce === 0
    if (owner!.number === own!.number || (isVoid && owner!.isEphemeral === true)) return false
    const risk = `whose last writes may be missing from ${store.url}`
    const advice = 'move the directory away, and start again'
    throw new UsageError(
      `cluster ${owner!.cluster} has replaced that of the data directory, ${cluster}, ${risk}: ${advice}`
    )
  }
  warn(`cluster ${cluster} has ended, and ${store.url} has all its writes: this node erases its data and starts anew`)
  return true
}

/** Returns the term of the last record. @throws StrettoError CORRUPT if an object does not match its checksum */
async function readToEnd(store: ObjectStore, plan: RestorePlan | null): Promise<Term> {
  if (plan === null) return 0
  const { header, snapshot } = await openStateObject(store, plan)
  for await (const _ of snapshot);
  let { term } = header.last
  for await (const { blocks } of uploadedBlocks(store, plan)) term = blocks.at(-1)!.term
  return term
}
