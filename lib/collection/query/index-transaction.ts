// Queries inside `transact`. The node answers as if the writes of the transaction were applied, and the commit compares
// the observed entries and the returned records.

import { hasCode } from '../../base/errors.ts'
import { endOfPrefix, fromBinaryString, toBinaryString } from '../../client/encoding.ts'
import { rejectUnknownOptions } from '../../client/options.ts'
import type { Page } from '../../client/read/page.ts'
import { type Entry, toClientEntry } from '../../client/results.ts'
import { type RawEntry, rawNamespace, snapshotRequirements } from '../../client/store-requests.ts'
import type { ComparedRead, TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import type { PendingRecord } from '../../protocol/kv/indexes/query.ts'
import { pack } from '../../protocol/msgpack.ts'
import { decodePage, decodeUnique } from './decode-result.ts'
import { mayMatch, requiredScalars } from './pending-filter.ts'
import {
  filterNames,
  type IndexFilter,
  type ListOptions,
  type PagingOptions,
  pagingNames,
  type UniqueValues
} from './query-options.ts'
import {
  type IndexSelection,
  type QueryTarget,
  selectCount,
  selectList,
  selectPage,
  selectUnique
} from './selection.ts'
import { type QueryResult, type QueryTerms, readResult, termsOf } from './send-query.ts'

/** An index inside a transaction. Results include its writes, and the function runs again if a result has changed. */
export interface IndexTransaction<V, Filter = IndexFilter> {
  /** Reads up to `limit` matching records, and returns a cursor for the next ones. */
  page(query: Filter & PagingOptions): Promise<Page<V>>
  /** Reads the matching records. The commit compares each of them, so read a few thousand at most. */
  range(query?: Filter & Omit<ListOptions, 'undecodable'>): Promise<Entry<V>[]>
  /** Counts the matching records. */
  count(query?: Filter): Promise<number>
}

/** A unique index inside a transaction. */
export interface UniqueIndexTransaction<V, Filter = IndexFilter, Values = UniqueValues>
  extends IndexTransaction<V, Filter> {
  /** Reads the record that has these values, or null. */
  get(values: Values): Promise<Entry<V> | null>
}

/** The writes of the transaction in the namespace, at the moment of a query. */
interface OwnWrites {
  /** The records that may match. */
  readonly candidates: PendingRecord[]
  /** The keys of the other writes. They matter only if their stored records match. */
  readonly others: string[]
  /** The keys of increments that may match, whose values are not known without a read. */
  readonly counters: Uint8Array[]
}

/** The queries of one index in one attempt of a transaction. */
export class TransactionQueries<V> implements UniqueIndexTransaction<V> {
  readonly #attempt: TransactionAttempt
  readonly #target: QueryTarget

  constructor(attempt: TransactionAttempt, target: QueryTarget) {
    this.#attempt = attempt
    this.#target = target
  }

  async get(values: UniqueValues): Promise<Entry<V> | null> {
    return decodeUnique(this.#target, await this.#read(selectUnique(this.#target, values)))
  }

  async page(query: IndexFilter & PagingOptions): Promise<Page<V>> {
    rejectUnknownOptions(query, pagingNames)
    const selection = selectPage(this.#target, query)
    return decodePage(this.#target, selection, await this.#read(selection, { revealsCursor: true }))
  }

  async range(query: IndexFilter & ListOptions = {}): Promise<Entry<V>[]> {
    rejectUnknownOptions(query, [...filterNames, 'limit', 'reverse'])
    const selection = selectList(this.#target, query)
    return decodePage<V>(this.#target, selection, await this.#read(selection)).entries
  }

  async count(query: IndexFilter = {}): Promise<number> {
    rejectUnknownOptions(query, filterNames)
    return (await this.#read(selectCount(this.#target, query))).count
  }

  #read(selection: IndexSelection, { revealsCursor = false } = {}): Promise<QueryResult> {
    return this.#attempt.calls.track(this.#query(selection, revealsCursor))
  }

  async #query(selection: IndexSelection, revealsCursor: boolean): Promise<QueryResult> {
    const { candidates, others, counters } = this.#ownWrites(selection)
    if (counters.length > 0) {
      const entries = (await this.#attempt.get(rawNamespace, counters)) as RawEntry[]
      for (const [at, key] of counters.entries()) candidates.push({ key, value: entries[at]!.value })
    }
    const name = toBinaryString(pack([selection.namespace, selection.definition, selection.values]))
    return await this.#attempt.query(name, async (atRevision, options) => {
      this.#target.scope.session.refuseIfClosed()
      const terms = { ...termsOf(this.#target, options), ...snapshotRequirements(atRevision) }
      const result = await this.#readWithout(others, { ...selection, pending: candidates }, terms)
      if (!revealsCursor || result.cursor === null) return withComparisons(result, selection.namespace)
      // A cursor reveals that a further record matches, so the commit must also compare the entries up to that one.
      const following = { ...selection, pending: candidates, cursor: result.cursor, limit: 1 }
      const next = await this.#readWithout(others, following, { ...terms, ...snapshotRequirements(result.revision) })
      return withComparisons({ ...result, answers: [...result.answers, ...next.answers] }, selection.namespace)
    })
  }

  #ownWrites({ namespace, values }: IndexSelection): OwnWrites {
    const prefix = toBinaryString(namespace)
    const required = requiredScalars(this.#target.index, values)
    const own: OwnWrites = { candidates: [], others: [], counters: [] }
    for (const [name, { value }] of this.#attempt.written) {
      if (!name.startsWith(prefix)) continue
      // All fields of a counter are null.
      if (value === undefined && required.length === 0) own.counters.push(fromBinaryString(name))
      else if (value && mayMatch(value, required)) own.candidates.push({ key: fromBinaryString(name), value })
      else own.others.push(name)
    }
    return own
  }

  /** Reads as if these keys were deleted. Few results contain one of them, so the first attempt does not send them. */
  async #readWithout(names: readonly string[], selection: IndexSelection, terms: QueryTerms): Promise<QueryResult> {
    if (names.length > 0 && !selection.countOnly) {
      try {
        const result = await readResult(this.#target, selection, terms)
        const found = new Set(result.records.map(({ key }) => toBinaryString(key)))
        // A cursor may be due to one of the keys alone.
        if (result.cursor === null && !names.some(name => found.has(name))) return result
      } catch (error) {
        // The transaction may have replaced the oversized record that fails the query.
        if (!hasCode(error, 'TOO_LARGE')) throw error
      }
    }
    const deletions = names.map(name => ({ key: fromBinaryString(name), value: null }))
    return await readResult(this.#target, { ...selection, pending: [...selection.pending, ...deletions] }, terms)
  }
}

function withComparisons(result: QueryResult, from: Uint8Array): QueryResult & ComparedRead {
  const to = endOfPrefix(from)
  return {
    stored: result.records
      .filter(record => record.modRevision !== 0)
      .map(record => toClientEntry(record, rawNamespace) as RawEntry),
    comparisons: result.answers.map(({ observation }) => ({
      target: 'observation',
      relation: 'eq',
      from,
      to,
      operand: observation
    })),
    ...result
  }
}
