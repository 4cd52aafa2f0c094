// Identifies the holders of a lock, a semaphore or an election.
//
// A client describes itself in the name of its key. It cannot use the value, which belongs to the caller in an
// election. The description does not affect the order, because clients of all releases compare only the
// beginning of the names.
import { checkChoice } from '../../base/arguments.ts'
import { quote } from '../../base/errors/message-text.ts'
import type { RangeOptions } from '../options.ts'
import type { Entry } from '../results.ts'
import type { ClientPlace } from '../session-client.ts'
import { type QueueStore, WaitQueue } from './wait-queue.ts'

const kinds = ['lock', 'semaphore', 'election'] as const

/** What `holders` can find. */
export type LockKind = (typeof kinds)[number]

/**
 * The holder of a lock or a permit, or the leader of an election. Anyone who may read the lock sees these details,
 * including the host and the process id.
 */
export interface Holder extends Pick<ClientPlace, 'host' | 'pid'> {
  /** The `name` that its client was given in `connect`. */
  readonly client?: string
  /** The lease with which the lock, permit or leadership ends. */
  readonly leaseId: number
  /** Later holders have higher tokens. */
  readonly fencingToken: number
}

/** Follows the lease in the names of keys. */
export function describeClient(client: string, origin: ClientPlace): string {
  return ` ${JSON.stringify({ client, ...origin })}`
}

/** `key`: with or without the prefix of the lock. */
export function holderOf({ key, leaseId, createRevision }: Entry<unknown>): Holder {
  const [description] = /\{[^\0]*$/.exec(key) ?? ['{}']
  const found = { leaseId, fencingToken: createRevision }
  try {
    return { ...JSON.parse(description), ...found }
  } catch {
    return found
  }
}

/** Such as `'billing' on web-3, process 4711`. */
export function formatHolder({ client, host, pid, leaseId }: Holder): string {
  if (client === undefined) return `lease ${leaseId}`
  return quote(client) + (host ? ` on ${host}` : '') + (pid ? `, process ${pid}` : '')
}

/** In the order of their tokens. With `limit`, none if there are as many keys: the first ones are not known then. */
export async function readHolders(
  kind: LockKind,
  store: QueueStore,
  options: RangeOptions
): Promise<readonly Holder[]> {
  checkChoice(kind, 'the kind', kinds)
  const { entries } = await new WaitQueue(store, kind === 'semaphore' ? 'h/' : '').list(options)
  if (entries.length === options.limit) return []
  return (kind === 'semaphore' ? entries : entries.slice(0, 1)).map(holderOf)
}
