// Decides whether an ephemeral node keeps or erases a data directory that it finds at its start, for example after a
// restart of its container. Other instances do not expect such a directory to return, so they may have begun a new
// cluster from the backup meanwhile.
//
// The directory may be the last replica of the data. So it is erased only if the whole backup is readable, and one of
// two facts proves that the backup has all writes of the node:
//
// - The node has left an end mark in the directory, which it does after its last upload.
// - Its cluster has closed the backup, and the uploaded log reaches the last term that the node has known.
import { UsageError } from '../../base/errors/usage-error.ts'
import { routine, type Warn } from '../../node/warning.ts'
import type { Term } from '../../raft/types.ts'
import type { Directory } from '../../storage/log/directory.ts'
import { endMark, erasureDueMark, hasMark, setMark } from '../lease/directory-marks.ts'
import { findGenerationOf, isGenerationClosed, readBackupHead, readLineageEnd } from '../objects/lineage.ts'
import { readBack } from '../restore/read-objects.ts'
import { planTakeover } from '../restore/restore-plan.ts'
import type { ObjectStore } from '../stores/object-store.ts'

interface OldDirectoryParts {
  readonly store: ObjectStore
  readonly warn: Warn
}

/**
 * Returns true if the directory is to be erased, and false if the node continues with it. `cluster` and `term` are the
 * values stored in the directory.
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
  // The generation of a node that has ended long ago may have been removed. Then verify the newest one.
  const plan = hasEnded || isClosed ? await planTakeover(store, end, own ?? owner!) : null
  const reached = plan === null ? 0 : await readBack(store, plan)
  // A term beyond that of the backup means that the cluster has run again after the close, and may have more writes.
  if (!hasEnded && (!isClosed || term > reached)) {
    // A claim is void if another node has created the next generation but has never written its heartbeat. No cluster
    // has served from it, so this node keeps the directory, and can still upload its last writes before it ends.
    const isVoid = owner!.number === own!.number + 1 && (await readBackupHead(store, owner!))?.nonce === 0
    if (owner!.number === own!.number || (isVoid && owner!.isEphemeral === true)) return false
    const risk = `whose last writes may be missing from ${store.url}`
    const advice = 'move the directory away, and start again'
    throw new UsageError(
      `cluster ${owner!.cluster} has replaced that of the data directory, ${cluster}, ${risk}: ${advice}`
    )
  }
  // Only the last voter was surely a member until the end, and deleted blocks stay in the files of the log.
  if (!hasEnded) await setMark(directory, erasureDueMark)
  const text = `cluster ${cluster} has ended, and ${store.url} has all its writes`
  warn(`${text}: this node erases its data and starts anew`, routine)
  return true
}
