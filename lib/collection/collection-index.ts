// The queries of one index, as `collection.by` offers them.
import { rejectUnknownOptions } from '../client/options.ts'
import type { Page } from '../client/read/page.ts'
import type { Entry } from '../client/results.ts'
import type { TransactionAttempt } from '../client/txn/transaction-attempt.ts'
import { type LiveQuery, LiveReader } from './live/live-reader.ts'
import { decodePage, decodeUnique } from './query/decode-result.ts'
import { type IndexRange, IndexRangeStream } from './query/index-range.ts'
import { type IndexTransaction, TransactionQueries, type UniqueIndexTransaction } from './query/index-transaction.ts'
import {
  filterNames,
  type IndexFilter,
  type IndexPageOptions,
  type IndexRangeOptions,
  type IndexReadOptions,
  type LiveOptions,
  listNames,
  pagingNames,
  readNames,
  type UniqueValues
} from './query/query-options.ts'
import {
  type IndexSelection,
  type QueryTarget,
  selectCount,
  selectList,
  selectPage,
  selectUnique
} from './query/selection.ts'
import { type QueryResult, readResult, termsOf } from './query/send-query.ts'

/**
 * An index of a collection. A query returns exactly what a scan at its revision would return. While the index is being
 * built, a query waits for it, and rejects with TIMED_OUT after its timeout.
 */
export interface CollectionIndex<V, Filter = IndexFilter> {
  /**
   * Reads up to `limit` matching records, and returns a cursor for the next ones. Each page has its own revision.
   *
   * @example
   * const { entries, cursor } = await tickets.by.status.page({ where: { status: 'open' }, limit: 20 })
   */
  page(query: Filter & IndexPageOptions): Promise<Page<V>>
  /**
   * Streams the matching records, all at one revision. `timeout` limits the wait for each part. Invalid options reject
   * the first `next`.
   *
   * @example
   * for await (const { key } of tickets.by.status.range({ where: { status: 'open' } })) console.log(key)
   */
  range(query?: Filter & IndexRangeOptions): IndexRange<V>
  /**
   * Counts the matching records. The node visits each of their entries.
   *
   * @example
   * await tickets.by.status.count({ where: { status: 'open' }, bounds: { priority: { gte: 3 } } })
   */
  count(query?: Filter & IndexReadOptions): Promise<number>
  /**
   * Yields the whole result, and again when it has changed. A slow consumer gets only the newest result. It waits for
   * lost connections and for builds without a time limit. Invalid options reject the first `next`.
   *
   * @example
   * for await (const { entries } of tickets.by.status.live({ limit: 20 })) console.log(entries)
   */
  live(query?: Filter & LiveOptions): LiveQuery<V>
  /** Called by `tx.in`. */
  joinTransaction(attempt: TransactionAttempt): IndexTransaction<V, Filter>
}

/** A unique index of a collection. */
export interface UniqueIndex<V, Filter = IndexFilter, Values = UniqueValues> extends CollectionIndex<V, Filter> {
  /**
   * Reads the record that has these values, or null. Rejects with BAD_REQUEST and the reason `not-unique` if several
   * records had them before the index was built.
   *
   * @param values - A value other than null for each field of the index.
   * @example
   * const ticket = await tickets.by.code.get({ code: 'T-7' })
   */
  get(values: Values, options?: IndexReadOptions): Promise<Entry<V> | null>
  /** Called by `tx.in`. */
  joinTransaction(attempt: TransactionAttempt): UniqueIndexTransaction<V, Filter, Values>
}

/** Validates and sends the queries of one index. Its `get` refuses an index that is not unique. */
export class IndexQueries<V> implements UniqueIndex<V> {
  readonly #target: QueryTarget

  constructor(target: QueryTarget) {
    this.#target = target
  }

  async get(values: UniqueValues, options: IndexReadOptions = {}): Promise<Entry<V> | null> {
    this.#beginCall(options, readNames)
    return decodeUnique(this.#target, await this.#read(selectUnique(this.#target, values), options))
  }

  async page(query: IndexFilter & IndexPageOptions): Promise<Page<V>> {
    this.#beginCall(query, [...pagingNames, ...readNames])
    const selection = selectPage(this.#target, query)
    return decodePage(this.#target, selection, await this.#read(selection, query))
  }

  async count(query: IndexFilter & IndexReadOptions = {}): Promise<number> {
    this.#beginCall(query, [...filterNames, ...readNames])
    return (await this.#read(selectCount(this.#target, query), query)).count
  }

  range(query: IndexFilter & IndexRangeOptions = {}): IndexRange<V> {
    const target = this.#target
    try {
      this.#beginCall(query, [...listNames, ...readNames])
      return new IndexRangeStream(target, selectList(target, query), query)
    } catch (error) {
      const failed = new IndexRangeStream<V>(target, selectList(target, {}), {})
      failed.fail(error)
      return failed
    }
  }

  live(query: IndexFilter & LiveOptions = {}): LiveQuery<V> {
    const target = this.#target
    const reader = new LiveReader<V>(target, query?.signal ?? null)
    try {
      this.#beginCall(query, [...listNames, 'signal'])
      reader.start(selectList(target, query))
      target.scope.session.onWatch?.(reader)
    } catch (error) {
      reader.fail(error)
    }
    return reader
  }

  joinTransaction(attempt: TransactionAttempt): UniqueIndexTransaction<V> {
    attempt.checkClient(this.#target.scope.session)
    return new TransactionQueries(attempt, this.#target)
  }

  #beginCall(options: object, names: readonly string[]): void {
    this.#target.scope.session.refuseIfClosed()
    rejectUnknownOptions(options, names)
  }

  #read(selection: IndexSelection, options: IndexReadOptions): Promise<QueryResult> {
    return readResult(this.#target, selection, termsOf(this.#target, options))
  }
}
