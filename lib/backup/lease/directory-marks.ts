// What a data directory remembers about the continuous backup. Each mark is an empty subdirectory, which earlier
// releases ignore.
import { crc32 } from 'node:zlib'
import { toPromise } from '../../base/process/to-promise.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import { readClusterOrigin } from '../../state/cluster-origin.ts'
import type { Directory } from '../../storage/log/directory.ts'
import type { Generation } from '../objects/lineage.ts'
import type { ObjectStore } from '../stores/object-store.ts'

/** The cluster has had a backup at this location, so an empty one is a fault, such as a disk that is not mounted. */
export function locationMark(cluster: string, url: string): string {
  return `backup-${cluster}-${crc32(url)}`
}

/** The node has uploaded all that it had, and never serves this cluster again. */
export function endMark(cluster: string): string {
  return `ended-${cluster}`
}

export const moveAdvice = 'choose another location for this one'

/** Why a cluster must not begin its first generation after `owner`, or in an empty location; null if it may. */
export async function refusalOfLocation(
  { url }: ObjectStore,
  { directory, metadataStore, replicatedMachine }: NodeRuntime,
  owner: Generation | undefined
): Promise<string | null> {
  if (owner !== undefined) {
    const isSuccessor = readClusterOrigin(replicatedMachine.settings)?.replaces.includes(owner.cluster) === true
    if (!isSuccessor) return `${url} contains the backup of cluster ${owner.cluster}: ${moveAdvice}`
  }
  if (!(await hasMark(directory, locationMark(metadataStore.metadata.clusterId!, url)))) return null
  return `${url} no longer has the backup of this cluster: mount its disk or check the endpoint, or ${moveAdvice}`
}

export async function hasMark(directory: Directory, mark: string): Promise<boolean> {
  return (await namesIn(directory)).includes(mark)
}

/** Replaces the earlier mark of the same kind. It is durable when this resolves. */
export async function setMark(directory: Directory, mark: string): Promise<void> {
  const names = await namesIn(directory)
  if (names.includes(mark)) return
  await toPromise(done => directory.create(mark, done))
  const sameKind = new RegExp(`^${mark.slice(0, mark.indexOf('-'))}-[0-9a-f]{32}`)
  for (const name of names.filter(each => sameKind.test(each))) await toPromise(done => directory.remove(name, done))
}

function namesIn(directory: Directory): Promise<readonly string[]> {
  return toPromise(done => directory.list(done))
}
