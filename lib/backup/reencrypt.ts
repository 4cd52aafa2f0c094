// Writes the objects of a continuous backup again with its current key, so that the earlier keys can be given up.
//
// It runs beside the owner, and can be repeated after an interruption. No plaintext changes, so to the owner each write
// is a request that arrives twice. It never writes the head of the newest generation, on which the lease rests. The
// records of lineage come last: a node that gives up a key too early cannot read them, and says so at once.
import { UsageError } from '../base/usage-error.ts'
import { type BackupKeys, type FillRandom, isWrittenWith } from '../storage/backup/encryption.ts'
import { decryptObject, withEncryption } from './objects/encrypted-store.ts'
import { readLineage } from './objects/lineage.ts'
import { headName, hintNames, isClusterId, isObjectName, ownerDirectory, readLogNames } from './objects/object-names.ts'
import { readAhead } from './restore/read-objects.ts'
import type { RestoreProgress } from './restore/restore-cluster.ts'
import type { ObjectStore } from './stores/object-store.ts'

/** Field names are a contract: `stretto snapshot reencrypt -o json`. */
interface Reencrypted {
  readonly url: string
  readonly objects: number
  /** The number of objects that had another key, or none. */
  readonly rewritten: number
}

/**
 * `raw` is the store without encryption.
 * @throws UsageError if the owner writes with another key than the first one; StrettoError CORRUPT
 */
export async function reencryptObjects(
  raw: ObjectStore,
  keys: BackupKeys,
  fillRandom: FillRandom,
  progress: RestoreProgress
): Promise<Reencrypted> {
  const { url } = raw
  const [key = null] = keys
  const store = withEncryption(raw, keys, fillRandom)
  const owner = (await readLineage(store)).at(-1)
  if (owner === undefined) throw new UsageError(`${url} has no backup: check the URL`)
  const head = headName(owner)
  const headBytes = await raw.get(head)
  if (headBytes === null || !isWrittenWith(key, head, headBytes))
    throw new UsageError(`the cluster does not write ${url} with the first key yet: start all nodes with it first`)
  const data: string[][] = []
  // Other objects under the prefix may belong to somebody else.
  for (const cluster of (await raw.directories('')).filter(isClusterId))
    data.push((await raw.list(`${cluster}/`)).filter(name => isObjectName(name) && name !== head))
  const groups = [data.flat(), (await raw.list(`${ownerDirectory}/`)).filter(isObjectName)]
  for (const name of hintNames) {
    const bytes = await raw.get(name)
    if (bytes !== null && !isWrittenWith(key, name, bytes)) await raw.remove(name)
  }
  const total = groups.flat().length
  let [objects, rewritten] = [0, 0]
  const rewrite = async (name: string): Promise<void> => {
    // The owner may have removed the object. If it does so before the write, its next removal finds the object again.
    const bytes = await raw.get(name)
    if (bytes === null || isWrittenWith(key, name, bytes)) return
    await store.put(name, await decryptObject(url, name, bytes, keys))
    rewritten++
  }
  const bytesOf = (name: string): number => readLogNames([name])[0]?.bytes ?? 0
  for (const names of groups) for await (const _ of readAhead(names, bytesOf, rewrite)) progress(++objects / total)
  return { url, objects, rewritten }
}
