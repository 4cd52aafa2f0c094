// The object by which a waiting instance asks the owner of the backup to close it (`embedded/handover/`).
//
// It gives nobody a right. The owner decides whether it stops, and the asking instance claims the backup as it would
// after any other stop. No data depend on the object, so one that cannot be read counts as absent.
import { jsonBytes, jsonValue } from '../../base/json-bytes.ts'
import { readBackupHead, readLineageEnd } from '../objects/lineage.ts'
import { handoverName } from '../objects/object-names.ts'
import { hasOtherSecret, type PeerSecrets } from '../objects/secret-fingerprints.ts'
import type { ObjectStore } from '../stores/object-store.ts'

export interface HandoverRequest {
  /** A random number that stays the same for one process. */
  readonly instance: number
  /** Differs in each write. */
  readonly nonce: number
  /** The calls that wait are those of visitors, and not only background work. */
  readonly hasVisitors: boolean
}

/**
 * Asks the current owner, unless this instance could not restore its backup. It rejects if the credentials or the key
 * are wrong, and writes nothing if the peer secret is.
 */
export async function requestHandover(
  store: ObjectStore,
  secrets: PeerSecrets,
  request: HandoverRequest
): Promise<void> {
  const owner = (await readLineageEnd(store)).at(-1)
  const head = owner === undefined ? null : await readBackupHead(store, owner)
  if (owner === undefined || head === null || head.isClosed || hasOtherSecret(head, owner.cluster, secrets)) return
  await store.put(handoverName, jsonBytes({ cluster: owner.cluster, ...request }))
}

/** The last request to this cluster; null if there is none. */
export async function readHandoverRequest(store: ObjectStore, cluster: string): Promise<HandoverRequest | null> {
  const bytes = await store.get(handoverName)
  const { cluster: asked, instance, nonce, hasVisitors } = fieldsOf(bytes)
  if (asked !== cluster || typeof instance !== 'number' || typeof nonce !== 'number') return null
  return { instance, nonce, hasVisitors: hasVisitors === true }
}

function fieldsOf(bytes: Uint8Array | null): Readonly<Record<string, unknown>> {
  try {
    return Object(bytes && jsonValue(bytes)) as Record<string, unknown>
  } catch {
    return {}
  }
}
