// Reads what has happened in a range of keys between an earlier revision and now.
import { StrettoError } from '../../base/errors/errors.ts'
import type { KeyRange } from '../../protocol/kv/fields.ts'
import type { Client } from '../client.ts'
import { encodeText, toBinaryString } from '../values/encoding.ts'
import { findOldestRevision } from './oldest-revision.ts'
import { whileAvailable } from './while-available.ts'

export interface ReplayedChange {
  /** One character for each byte. */
  readonly key: string
  /** Null for a deletion. */
  readonly value: Uint8Array | null
  readonly isCreated: boolean
}

/** After this time without a change, a node reports the revision that it has reached. */
const progressMs = 50

/**
 * Passes the changes of each revision after `after` to `take`, with the deletions first. Returns false if the history
 * has lost some of them: it then passes those that are left.
 */
export async function replayChanges(
  db: Client<Uint8Array>,
  { from, to }: KeyRange,
  after: number,
  take: (revision: number, changes: readonly ReplayedChange[]) => void
): Promise<boolean> {
  const { env } = db.internals.session.context
  const anyKey = from.length === 0 ? '\0' : from
  const { revision: last } = await db.read(anyKey)
  // A backup can be ahead of a cluster that was restored from an earlier moment.
  let isWhole = after <= last
  for (let reached = after; reached < last; ) {
    const terms = { from, to: to ?? undefined, fromRevision: reached + 1, lost: 'throw', progress: progressMs } as const
    try {
      for await (const { revision, changes } of whileAvailable(env, db.watch(terms), () => db.read(anyKey))) {
        const taken = changes.map(({ entry: { key, keyBytes, value, version } }) => {
          return { key: toBinaryString(keyBytes ?? encodeText(key)), value, isCreated: version === 1 }
        })
        take(
          revision,
          taken.toSorted((a, b) => Number(a.value !== null) - Number(b.value !== null))
        )
        reached = revision
        if (reached >= last) break
      }
    } catch (error) {
      if (!isCompacted(error)) throw error
      isWhole = false
      reached = await findOldestRevision(reached, last, atRevision => db.get(anyKey, { atRevision }))
    }
  }
  return isWhole
}

export function isCompacted(error: unknown): error is StrettoError {
  return error instanceof StrettoError && error.code === 'COMPACTED'
}
