// Writes a key only if its revision is in a set, with the conditions that the store has.
import { StrettoError } from '../../base/errors.ts'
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
  if (allowed.kind === 'only') return writeAtOneOf(allowed, ifRevision => write({ ifRevision }))
  if (allowed.revisions.length === 0) return write({})
  const { succeeded, responses, revision } = await db
    .txn()
    .if(...allowed.revisions.map(each => cmp(key).modRevision.ne(each)))
    .then(value === null ? op.delete(key) : op.put(key, value))
    .else(op.get(key))
    .commit()
  if (succeeded) return { ...responses[0], revision }
  throw new StrettoError('CONDITION_FAILED', 'the key has an excluded revision', { current: responses[0] })
}

/** The comparisons of a transaction cannot express alternatives, but a failed write reports the current revision. */
async function writeAtOneOf(allowed: RevisionSet, write: (ifRevision: number) => Promise<Written>): Promise<Written> {
  for (let revision = allowed.revisions[0] ?? impossibleRevision; ; ) {
    try {
      return await write(revision)
    } catch (error) {
      const current = conflictingRevision(error)
      if (current === null || !contains(allowed, current)) throw error
      revision = current
    }
  }
}

/** Returns the revision of the key that has failed a condition, or null for any other error. */
export function conflictingRevision(error: unknown): number | null {
  if (!(error instanceof StrettoError) || error.code !== 'CONDITION_FAILED') return null
  return isEntry(error.current) ? error.current.modRevision : 0
}
