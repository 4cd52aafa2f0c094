// Reads who holds the locks, semaphores and elections of a namespace, and who waits for them.
import type { Client, Entry, Holder, LockKind } from '../../client/client.ts'
import { holderOf } from '../../client/lock/holder.ts'
import { undoPrefix } from '../../client/values/reserved-keys.ts'

interface Contender extends Holder {
  readonly value: Uint8Array
  readonly remaining: number | null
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
/** The remaining time is shown for this many holders of each kind. */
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

/** @param namespace - The prefix of the keys; empty for those outside of namespaces. */
export async function loadQueues(db: Client<Uint8Array>, namespace: string): Promise<readonly ShownQueue[]> {
  const kinds = ['election', 'lock', 'semaphore'] as const
  return (await Promise.all(kinds.map(kind => loadKind(db, namespace, kind)))).flat()
}

/** Reads each queue whole, because any of its keys can be that of the holder. */
async function loadKind(db: Client<Uint8Array>, namespace: string, kind: LockKind): Promise<readonly ShownQueue[]> {
  const queues = new Map<string, { entry: Entry<Uint8Array>; group: string }[]>()
  for await (const entry of db.range({ prefix: `${namespace}\0${kind}\0` })) {
    if (isInternalKey(entry.key)) continue
    const { name, rest } = lockOfKey(entry.key.slice(namespace.length))!
    if (!queues.has(name) && queues.size === queuesMax) break
    const entries = queues.get(name) ?? []
    entries.push({ entry, group: rest.slice(0, 2) })
    queues.set(name, entries)
  }
  let shown = 0
  return Promise.all(
    Array.from(queues, async ([name, entries]) => {
      const inOrder = entries.toSorted((a, b) => a.entry.createRevision - b.entry.createRevision)
      const holds = ({ group }: { group: string }, at: number): boolean =>
        kind === 'semaphore' ? group === 'h/' : at === 0
      const holders = inOrder.filter(holds).map(({ entry }) => entry)
      const waiting = inOrder.filter((each, at) => !holds(each, at)).map(({ entry }) => contenderOf(entry, null))
      const withTime = holders.map(async entry => {
        const lease = shown++ < remainingMax ? await db.leases.ttl(entry.leaseId).catch(() => null) : null
        return contenderOf(entry, lease?.remaining ?? null)
      })
      return { namespace, kind, name, holders: await Promise.all(withTime), waiting }
    })
  )
}

function contenderOf(entry: Entry<Uint8Array>, remaining: number | null): Contender {
  return { ...holderOf(entry), value: entry.value, remaining }
}
