// Reads who holds the locks, semaphores and elections of a namespace, and who waits for them.
import type { Client, Entry, Holder, LockKind } from '../../client/client.ts'
import { holderOf } from '../../client/lock/holder.ts'
import { encodeBound } from '../../client/values/encoding.ts'
import { undoPrefix } from '../../client/values/reserved-keys.ts'
import { displayKey, type StoredKey } from '../keys/key-path.ts'

interface Contender extends Holder {
  readonly value: Uint8Array
  /** Exact also above 2^53, where `leaseId` is rounded. */
  readonly lease: string | number
  remaining?: number | undefined
}

interface ShownQueue {
  readonly namespace: string
  readonly kind: LockKind
  readonly name: string
  readonly holders: readonly Contender[]
  readonly waiting: readonly Contender[]
}

/** This many locks are shown, and as many semaphores and elections. */
export const queuesMax = 1_000
/** The remaining time is shown for this many holders, since each costs a request. */
const remainingMax = 100

interface LockKey {
  readonly namespace: string
  readonly kind: LockKind
  readonly name: string
  /** What follows the name: where in the queue this key stands. */
  readonly rest: string
}

/** The lock, semaphore or election whose queue has this key; null for any other key. */
export function lockOfKey(key: string): LockKey | null {
  // The client keeps these keys apart from others by a character 0 after the namespace.
  const [namespace = '', kind, name = '', rest = ''] = key.split('\0')
  return kind === 'lock' || kind === 'semaphore' || kind === 'election' ? { namespace, kind, name, rest } : null
}

/** Whether stretto keeps this key for itself. That includes the locks of a queue's workers, and no other lock. */
export function isInternalKey(key: string): boolean {
  return key.includes('\0jobqueue\0') || key.startsWith(undoPrefix)
}

/** @param namespaces - The prefixes of the keys; the empty one stands for the keys outside of namespaces. */
export async function loadQueues(db: Client<Uint8Array>, namespaces: readonly StoredKey[]): Promise<ShownQueue[]> {
  const kinds = ['election', 'lock', 'semaphore'] as const
  const queues = (await Promise.all(namespaces.flatMap(place => kinds.map(kind => loadKind(db, place, kind))))).flat()
  const timed = queues.flatMap(({ holders }) => holders).slice(0, remainingMax)
  const leases = await Promise.all(timed.map(({ lease }) => db.leases.ttl(lease).catch(() => null)))
  for (const [at, holder] of timed.entries()) holder.remaining = leases[at]?.remaining
  return queues
}

/** Reads each queue whole, because any of its keys can be that of the holder. */
async function loadKind(db: Client<Uint8Array>, place: StoredKey, kind: LockKind): Promise<readonly ShownQueue[]> {
  const namespace = displayKey(place)
  const queues = new Map<string, { entry: Entry<Uint8Array>; group: string }[]>()
  for await (const entry of db.namespace(encodeBound(place)).range({ prefix: `\0${kind}\0` })) {
    if (isInternalKey(namespace + entry.key)) continue
    const { name, rest } = lockOfKey(entry.key)!
    if (!queues.has(name) && queues.size === queuesMax) break
    const entries = queues.get(name) ?? []
    entries.push({ entry, group: rest.slice(0, 2) })
    queues.set(name, entries)
  }
  return Array.from(queues, ([name, entries]) => {
    const [holders, waiting]: [Contender[], Contender[]] = [[], []]
    for (const { entry, group } of entries.toSorted((a, b) => a.entry.createRevision - b.entry.createRevision)) {
      const holds = kind === 'semaphore' ? group === 'h/' : holders.length === 0
      const contenders = holds ? holders : waiting
      contenders.push({ ...holderOf(entry), value: entry.value, lease: entry.leaseIdText ?? entry.leaseId })
    }
    return { namespace, kind, name, holders, waiting }
  })
}
