// Writes a key only if its revision is in a set, with the conditions that the store has.
import { hasCode, StrettoError } from '../../base/errors/errors.ts'
import type { Client } from '../../client/client.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { op } from '../../client/txn/operations.ts'
import { isEntry } from '../../node/json-entry.ts'
import { contains, type RevisionSet } from './preconditions.ts'

export interface Written {
  readonly revision: number
  /** The number of keys that a deletion has removed. */
  readonly deleted?: number
}

/** No key ever has it. A write that cannot succeed is sent anyway, so that the store checks its permission. */
const impossibleRevision = Number.MAX_SAFE_INTEGER

/**
 * @param value - Null deletes the key.
 * @throws StrettoError CONDITION_FAILED with the `current` entry, and the other errors of a write
 */
export async function writeAtRevisions(
  db: Client<Uint8Array>,
  key: string | Uint8Array,
  value: Uint8Array | null,
  allowed: RevisionSet
): Promise<Written> {
  const write = (condition: { readonly ifRevision?: number }): Promise<Written> =>
    value === null ? db.delete(key, condition) : db.put(key, value, condition)
  if (allowed.kind === 'except' && allowed.revisions.length === 0) return write({})
  // Comparisons cannot express alternatives, so the write is repeated if the key has another allowed revision.
  for (let ifRevision = allowed.revisions[0] ?? impossibleRevision; ; ) {
    try {
      return await (allowed.kind === 'only' ? write({ ifRevision }) : writeExceptAt(db, key, value, allowed.revisions))
    } catch (error) {
      if (!isFailedCondition(error)) throw error
      // A refusal has no room for a large entry after a retry, or among many others. The key may still exist.
      const current = error.current === undefined ? await db.get(key) : error.current
      ifRevision = revisionOf(current)
      const { code, message, fate, operationId } = error
      if (!contains(allowed, ifRevision)) throw new StrettoError(code, message, { fate, operationId, current })
    }
  }
}

/** The transaction does not read the key, because the cluster might not keep a large result for a retry. */
async function writeExceptAt(
  db: Client<Uint8Array>,
  key: string | Uint8Array,
  value: Uint8Array | null,
  excluded: readonly number[]
): Promise<Written> {
  const { succeeded, responses, revision } = await db
    .txn()
    .if(...excluded.map(each => cmp(key).modRevision.ne(each)))
    .then(value === null ? op.delete(key) : op.put(key, value))
    .commit()
  if (succeeded) return { ...responses[0], revision }
  throw new StrettoError('CONDITION_FAILED', 'the key has an excluded revision')
}

/** Returns the revision of the key that has failed a condition, or null for any other error. */
export function conflictingRevision(error: unknown): number | null {
  return isFailedCondition(error) ? revisionOf(error.current) : null
}

function revisionOf(current: StrettoError['current']): number {
  return isEntry(current) ? current.modRevision : 0
}

function isFailedCondition(error: unknown): error is StrettoError {
  return hasCode(error, 'CONDITION_FAILED')
}
