// Decides what becomes of the data directory of an ephemeral node that has survived after all, for example a restart of
// its container. Other instances do not wait for such a disk, so they may have begun a new cluster from the backup.
//
// The directory may be the only other copy of the data. It is given up only if a closed backup can be read completely,
// and reaches the last term that the node has known.
import { UsageError } from '../../base/usage-error.ts'
import { copiedBlocks, openCopiedState } from '../../offline/copied-cluster.ts'
import { planNewest, type RestorePlan } from '../../offline/restore-plan.ts'
import type { Term } from '../../raft/types.ts'
import { isGenerationClosed, readLineage } from '../../storage/backup/lineage.ts'
import type { ObjectStore } from '../../storage/backup/object-store.ts'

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
  cluster: string,
  term: Term
): Promise<boolean> {
  const lineage = await readLineage(store)
  const own = lineage.findLast(generation => generation.cluster === cluster)
  if (own === undefined) {
    warn(
      `${store.url} has no backup of cluster ${cluster}, so the node continues with its data directory: check the location`
    )
    return false
  }
  const owner = lineage.at(-1)!
  // A voter that has run again since the close has begun a later term.
  const isComplete =
    (await isGenerationClosed(store, own)) && term <= (await readToEnd(store, await planNewest(store, lineage, own)))
  if (!isComplete) {
    if (owner === own) return false
    const risk = `whose last writes may be missing from ${store.url}`
    const advice = 'move the directory away, and start again'
    throw new UsageError(
      `cluster ${owner.cluster} has replaced that of the data directory, ${cluster}, ${risk}: ${advice}`
    )
  }
  warn(`cluster ${cluster} has ended, and ${store.url} has all its writes: this node erases its data and starts anew`)
  return true
}

/** Returns the term of the last record. @throws StrettoError CORRUPT if an object does not match its checksum */
async function readToEnd(store: ObjectStore, plan: RestorePlan): Promise<Term> {
  const { header, snapshot } = await openCopiedState(store, plan)
  for await (const _ of snapshot);
  let { term } = header.last
  for await (const { blocks } of copiedBlocks(store, plan)) term = blocks.at(-1)!.term
  return term
}
