// The query of an operator. Unlike that of a collection, it never declares its index, and never waits for a build.
import { refuseInput, StrettoError } from '../../base/errors/errors.ts'
import { sendStoreQuery } from '../../client/store-requests.ts'
import {
  foreignCursorText,
  type IndexQuery,
  type IndexResult,
  packIndexQuery,
  readIndexAnswer
} from '../../protocol/kv/indexes/query.ts'
import { parseFilter, stringReadings, type TextFilter } from './filter.ts'
import type { AdminStore, ListedIndex } from './index-admin.ts'

export interface AdminQuery {
  readonly index: ListedIndex
  readonly namespace: Uint8Array
  readonly filter: TextFilter
}

type PageTerms = Partial<Pick<IndexQuery, 'limit' | 'reverse' | 'countOnly' | 'atRevision' | 'cursor'>>

const defaults = { limit: 0, reverse: false, countOnly: false, atRevision: 0, cursor: null, pending: [], known: null }

/** Reads one page or a count. */
export async function queryIndex(db: AdminStore, query: AdminQuery, terms: PageTerms): Promise<IndexResult> {
  const { session } = db.internals
  const { index, namespace, filter } = query
  const request = packIndexQuery({
    ...defaults,
    ...terms,
    ...parseFilter(filter),
    definition: index.definition,
    namespace
  })
  const answer = readIndexAnswer(await session.attempt(() => sendStoreQuery(session, request, {})))
  if (answer.kind === 'result') return answer
  if (answer.kind === 'foreign-cursor') refuseInput(foreignCursorText)
  throw new StrettoError('CONDITION_FAILED', `index ${index.id} has been dropped or rebuilt meanwhile`)
}

/** Returns a filter that has strings in place of other values and matches a record; null if there is none. */
export async function findStringReading(db: AdminStore, query: AdminQuery): Promise<TextFilter | null> {
  for (const filter of stringReadings(query.filter)) {
    const hasMatch = await queryIndex(db, { ...query, filter }, { limit: 1 }).then(
      ({ count }) => count > 0,
      (error: unknown) => {
        // An oversized record matches this reading, which must not fail the query that the operator has written.
        if (error instanceof StrettoError && error.code === 'TOO_LARGE') return true
        // A field of dates refuses the string "null".
        if (error instanceof StrettoError && error.code === 'BAD_REQUEST') return false
        throw error
      }
    )
    if (hasMatch) return filter
  }
  return null
}
