// `update`: reads an entry, computes the new value, and stores it unless another write has changed the entry.
import { StrettoError } from '../../base/errors.ts'
import { json, type Key, type Namespace, toBinaryString } from '../encoding.ts'
import {
  type CallOptions,
  checkFunction,
  knownOptions,
  type LeaseOptions,
  type PutOptions,
  rejectUnknownOptions,
  type TransactOptions
} from '../options.ts'
import { fencingOf, leaseOf } from '../request-options.ts'
import { type Entry, type PutResult, withDecodedValue } from '../results.ts'
import type { SessionClient } from '../session-client.ts'
import { OptimisticRetry } from './optimistic-retry.ts'

/** The result of `update`. */
export interface UpdateResult<V> {
  /** The stored value. */
  readonly value: V
  readonly revision: number
}

/** Without `ttl` and `lease`, the key keeps the lease that it has. */
export interface UpdateOptions<In = unknown> extends TransactOptions, LeaseOptions {
  /**
   * Gets the stored JSON of a value that the schema rejects, which its type does not show, and returns a valid value.
   * `change` then gets that one.
   * @defaultValue the call rejects with BAD_REQUEST
   */
  repair?(this: void, stored: In): In
}

/** The part of the store that `update` uses. */
interface Updatable<V> {
  getBytes(key: Key, options: CallOptions): Promise<Entry<Uint8Array> | null>
  readonly namespace: Namespace
  putBytes(key: Key, value: Uint8Array, options: PutOptions): Promise<PutResult<V>>
}

/** Returns the new value. `value` and `entry` are null if the key does not exist. May be called several times. */
export type UpdateFunction<V, In = V> = (value: V | null, entry: Entry<V> | null) => In | Promise<In>

export async function update<V, In>(
  store: Updatable<V>,
  session: SessionClient,
  key: Key,
  change: UpdateFunction<V, In>,
  { ttl, lease, fencing, repair, ...options }: UpdateOptions<In>
): Promise<UpdateResult<V>> {
  rejectUnknownOptions(options, knownOptions.call)
  const given = ttl === undefined && lease === undefined ? null : { ttl, lease }
  leaseOf(given ?? {})
  fencingOf({ fencing })
  checkFunction(change, 'change')
  if (repair !== undefined) checkFunction(repair, 'repair')
  const { namespace } = store
  /** Returns the entry, and the bytes from which its value was decoded. */
  const decode = (stored: Entry<Uint8Array>): readonly [Entry<unknown>, Uint8Array] => {
    try {
      return [withDecodedValue(stored, namespace), stored.value]
    } catch (error) {
      if (repair === undefined) throw error
      const repaired = repair(withDecodedValue(stored, namespace.within('', json)).value as In)
      // The repair and the change are two edits, and the unknown fields follow each of them in turn.
      const value = namespace.rewritten(stored.value, namespace.value(repaired))
      return [withDecodedValue({ ...stored, value }, namespace), value]
    }
  }
  const storedKey = toBinaryString(namespace.toWrittenKey(key))
  const attempts = new OptimisticRetry(session, options)
  try {
    const admission = attempts.queueBehindOthers([storedKey])
    if (admission !== null) await admission
    for (;;) {
      const stored = await store.getBytes(key, attempts.options)
      const [entry, before] = stored === null ? [null] : (decode(stored) as readonly [Entry<V>, Uint8Array])
      const value = await change(entry === null ? null : entry.value, entry)
      const bytes = namespace.rewritten(before, namespace.value(value))
      const kept = entry !== null && entry.leaseId !== 0 ? { lease: entry.leaseIdText ?? entry.leaseId } : {}
      try {
        const ifRevision = entry === null ? 0 : entry.modRevision
        const { revision } = await store.putBytes(key, bytes, {
          ifRevision,
          fencing,
          ...attempts.options,
          ...(given ?? kept)
        })
        const { codec } = namespace
        // A schema may have added defaults or converted the value.
        return { value: (codec.format === 'schema' ? codec.decode(bytes) : value) as V, revision }
      } catch (error) {
        if (!isConflict(error, given === null)) throw error
      }
      await attempts.rest(storedKey)
    }
  } finally {
    attempts.end()
  }
}

/**
 * True if another write has changed the entry, or its lease has ended and deleted it. `keepsLease` says that the write
 * used the entry's lease, not one that the caller gave.
 */
export function isConflict(error: unknown, keepsLease = true): boolean {
  if (!(error instanceof StrettoError)) return false
  return error.code === 'CONDITION_FAILED' || (keepsLease && error.code === 'LEASE_NOT_FOUND')
}
