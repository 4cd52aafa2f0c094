// Writes the objects of a continuous backup again with its current key, so that the earlier keys can be given up.
//
// The cluster that owns the backup may keep running, and an interrupted run can be repeated. That is safe because no
// plaintext changes. The exception is the head of the newest generation, which the owner rewrites as its heartbeat.
// This module never writes it, because it could replace a newer head with an older one.
//
// The records of lineage (`owner/...`) are rewritten last. Every node reads them when it starts, so a node from which
// the old key is removed too early reports that immediately, and not only in a later restore.
import { UsageError } from '../base/errors/usage-error.ts'
import { type BackupKeys, type FillRandom, isWrittenWith } from '../storage/backup/encryption.ts'
import { decryptObject, withEncryption } from './objects/encrypted-store.ts'
import { readLineage } from './objects/lineage.ts'
import {
  headName,
  hintNames,
  isClusterId,
  isKeepName,
  isObjectName,
  keepPrefix,
  ownerDirectory,
  readLogNames
} from './objects/object-names.ts'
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
  const data = [(await raw.list(keepPrefix)).filter(isKeepName)]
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
    // The owner may remove an expired object at any time. If it does so between this read and the write, the object
    // reappears, and the owner removes it again later.
    const bytes = await raw.get(name)
    if (bytes === null || isWrittenWith(key, name, bytes)) return
    // The object of `--keep` is empty. An earlier release leaves it alone, so its key may have been given up long ago.
    await store.put(name, isKeepName(name) ? new Uint8Array() : await decryptObject(url, name, bytes, keys))
    rewritten++
  }
  const bytesOf = (name: string): number => readLogNames([name])[0]?.bytes ?? 0
  for (const names of groups) for await (const _ of readAhead(names, bytesOf, rewrite)) progress(++objects / total)
  return { url, objects, rewritten }
}
