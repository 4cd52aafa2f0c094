// The consumer's end of a live query. It keeps only the newest result, and decodes that when it is taken.
import { type AsyncItems, QueuedIterator } from '../../client/core/queued-iterator.ts'
import type { Key } from '../../client/encoding.ts'
import type { Entry } from '../../client/results.ts'
import type { StoredEntry } from '../../protocol/kv/queries.ts'
import { decodeRecords } from '../query/decode-result.ts'
import type { IndexSelection, QueryTarget } from '../query/selection.ts'
import { type ResultReader, type SharedQuery, type SharedResult, sharedQueryOf } from './shared-query.ts'

/** The whole result of a live query at one revision. */
export interface LiveResult<V> {
  /** The records in the order of the index. An unchanged record is the same object as in the previous result. */
  readonly entries: Entry<V>[]
  /** The revision at which the result is exact. */
  readonly revision: number
  /** With `undecodable: 'skip'`: the keys that were left out. */
  readonly undecodable?: Key[]
}

/** The current result of a query, and each later one. It ends with `return` (as by `break`), its signal or an error. */
export interface LiveQuery<V> extends AsyncItems<LiveResult<V>> {}

/** The iterator that `live` returns. */
export class LiveReader<V> extends QueuedIterator implements ResultReader, LiveQuery<V> {
  readonly target: QueryTarget
  #skipsUndecodable = false
  #query: SharedQuery | null = null
  #unread: SharedResult | null = null
  /** The records of the last result that was taken; null before the first. */
  #records: readonly StoredEntry[] | null = null
  /** Their entries at the same positions. Each reader has its own, because its consumer may change them. */
  #entries: readonly (Entry<V> | undefined)[] = []

  constructor(target: QueryTarget, signal: AbortSignal | null) {
    super(signal)
    this.target = target
  }

  start(selection: IndexSelection): void {
    if (!this.listenToSignal()) return
    this.#skipsUndecodable = selection.skipsUndecodable
    this.#query = sharedQueryOf(this.target, selection)
    this.#query.join(this)
  }

  show(result: SharedResult): void {
    const { records } = result
    const isSame = this.#records?.length === records.length && this.#records.every((each, at) => each === records[at])
    this.#unread = isSame ? null : result
    this.resolveWaiting()
  }

  protected override take(): LiveResult<V> | undefined {
    const result = this.#unread
    this.#unread = null
    try {
      return result === null ? undefined : this.#decode(result)
    } catch (error) {
      this.fail(error)
      return undefined
    }
  }

  #decode({ records, revision }: SharedResult): LiveResult<V> {
    const undecodable = this.#skipsUndecodable ? [] : null
    const former = this.#records ?? []
    const moved = new Map<StoredEntry, Entry<V> | undefined>()
    for (let at = 0; at < former.length; at++) if (former[at] !== records[at]) moved.set(former[at]!, this.#entries[at])
    this.#entries = records.map((record, at) => {
      const decoded = record === former[at] ? this.#entries[at] : moved.get(record)
      return decoded ?? decodeRecords<V>(this.target, [record], undecodable)[0]
    })
    this.#records = records
    const entries = this.#entries.filter(entry => entry !== undefined)
    return undecodable === null ? { entries, revision } : { entries, revision, undecodable }
  }

  protected override discard(): void {
    this.#unread = null
  }

  protected override stop(): void {
    this.#query?.leave(this)
    this.#query = null
  }
}
