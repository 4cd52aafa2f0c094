// The object by which a waiting instance asks the owner of the backup to close it (`embedded/handover/`).
//
// The request does not transfer ownership. The owner decides whether it stops, and the asking instance then claims the
// backup as it would after any other stop. No data depend on the object, so a corrupt one counts as absent.
import { jsonBytes, jsonValue } from '../../base/json-bytes.ts'
import { readBackupHead, readLineageEnd } from '../objects/lineage.ts'
import { handoverName } from '../objects/object-names.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { type Claimant, claimRefusal } from './claim-refusal.ts'

export interface HandoverRequest {
  /** A random number that stays the same for one process. */
  readonly instance: number
  /**
   * A random number that differs in each write, so that the owner can distinguish a repeated request from an old one.
   */
  readonly nonce: number
  /** The instance needs the store to answer HTTP requests, and not only for background work. */
  readonly hasVisitors: boolean
}

/**
 * Asks the current owner to hand the backup over. The owner must not stop for an instance that cannot restore it. So
 * this rejects if the credentials or the backup key are wrong, and writes nothing if it may not claim the backup.
 */
export async function requestHandover(store: ObjectStore, claimant: Claimant, request: HandoverRequest): Promise<void> {
  const owner = (await readLineageEnd(store)).at(-1)
  const head = owner === undefined ? null : await readBackupHead(store, owner)
  if (owner === undefined || head === null || head.isClosed) return
  if (claimRefusal(store.url, owner, head, claimant) !== null) return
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
