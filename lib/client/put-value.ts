// Writes values of any size that a key can have. Values above 1 MiB can be stored only by a transaction.
import { StrettoError } from '../base/errors/errors.ts'
import { valueBytesMax } from '../protocol/kv/fields.ts'
import type { PutOptions } from './options.ts'
import { leaseOf } from './request-options.ts'
import type { Store } from './store.ts'
import { cmp } from './txn/comparisons.ts'
import { Op } from './txn/operations.ts'
import type { Key } from './values/encoding.ts'

/** Creates a put like `op.put`, which refuses values above 1 MiB. */
export function putOfAnySize(
  key: Key,
  value: Uint8Array,
  { lease, ttl }: Pick<PutOptions, 'lease' | 'ttl'>
): Op<'put', never> {
  return new Op<'put', never>(
    'put',
    namespace => {
      const stored = namespace.toStoredKey(key)
      return { op: 'put', key: stored, value, ifRevision: null, previous: false, ...leaseOf({ lease, ttl }) }
    },
    () => ({})
  )
}

/** Returns false if the key exists and `ifAbsent` is set. */
export async function putValue(
  db: Store<Uint8Array>,
  key: Key,
  value: Uint8Array,
  { ifAbsent = false, lease, ttl }: Pick<PutOptions, 'ifAbsent' | 'lease' | 'ttl'> = {}
): Promise<boolean> {
  if (value.length > valueBytesMax) {
    const put = putOfAnySize(key, value, { lease, ttl })
    const txn = ifAbsent ? db.txn().if(cmp(key).absent()) : db.txn()
    return (await txn.then(put).commit()).succeeded
  }
  try {
    await db.put(key, value, { ifAbsent, ttl, ...(lease !== undefined && { lease }) })
    return true
  } catch (error) {
    if (ifAbsent && error instanceof StrettoError && error.code === 'CONDITION_FAILED') return false
    throw error
  }
}
