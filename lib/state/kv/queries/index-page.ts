// Reads the records of one answer to a query of an index, with its cursors and its total.
import { answerRecordBytesMax, answerRecordsMax } from '../../../protocol/kv/indexes/query.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import { packEntry } from '../../../protocol/kv/queries.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import type { BoundedRange } from '../indexes/hidden-keys.ts'
import { type IndexObservation, packObservation, readObservation } from '../indexes/observation.ts'
import { rangeHas } from '../indexes/query-range.ts'
import { packVersion, Version } from '../table/version.ts'
import type { Findings, IndexSearch } from './index-search.ts'
import type { Matches } from './matches.ts'
import type { Steps } from './revision-reader.ts'

const cached = { fillsCache: true }

/** One answer with records. */
export class PageSearch {
  readonly #entries: MsgpackValue[] = []
  #bytes = 0
  readonly #search: IndexSearch
  /** A page before a cursor is read from that cursor on, against the direction of its query. */
  readonly #reverse: boolean
  readonly #known: IndexObservation | null
  /** The sort keys of the first and the last entry. */
  #first: string | null = null
  #last: string | null = null

  /** @throws StrettoError BAD_REQUEST */
  constructor(search: IndexSearch) {
    const { query, extension } = search
    this.#search = search
    this.#reverse = query.reverse !== (extension.before !== null)
    this.#known = query.known && readObservation(query.known)
  }

  *read(): Steps<Findings> {
    const search = this.#search
    const { ranges, query } = search
    const { offset, before, totalUpTo } = search.extension
    const window = ranges.between(query.cursor, before, query.reverse)
    yield* search.prepare(totalUpTo > 0 ? ranges.whole : window)
    const matches = search.open(window, this.#reverse)
    const previous = offset > 0 ? yield* this.#skip(matches, offset, window) : null
    const limit = Math.min(query.limit || answerRecordsMax, answerRecordsMax)
    const bytesMax = Math.min(query.pageBytes ?? Infinity, answerRecordBytesMax)
    const entries = this.#entries
    // One further match proves that the page needs a cursor.
    while ((yield* matches.advance(1)) === 1 && entries.length < limit && this.#bytes < bytesMax) {
      const { sortKey } = matches
      const key = search.keyOf(sortKey)
      const atHand = search.pending.get(key) ?? search.reader.readUnchanged(key, cached)
      this.#add(sortKey, key, atHand ?? (yield* search.readStored(key, cached)))
    }
    const cursor = this.#cursorOf(matches)
    const observation = this.#observationOf(matches)
    // Without cursors, the count continues where the page has ended.
    const countsAnew = totalUpTo > 0 && (query.cursor !== null || before !== null)
    const walks = countsAnew ? [matches, search.open(ranges.whole, false)] : [matches]
    const total = totalUpTo > 0 ? yield* walks.at(-1)!.count(totalUpTo) : null
    return { count: entries.length, entries, bytes: this.#bytes, cursor, previous, observation, walks, total }
  }

  /** Returns the cursor after the last skipped match. */
  *#skip(matches: Matches, offset: number, window: BoundedRange): Steps<Uint8Array | null> {
    const skipped = yield* matches.advance(offset)
    if (skipped === 0) return null
    // Skipped entries are not decoded. So if the offset lies beyond the last one, that one is found from the other end.
    const last = skipped === offset ? matches : this.#search.open(window, !this.#reverse)
    if (last !== matches) yield* last.advance(1)
    return this.#search.ranges.cursorAfter(last.sortKey)
  }

  #cursorOf(matches: Matches): Uint8Array | null {
    const { ranges, extension } = this.#search
    if (matches.state === 'ended') return null
    // In the direction of the query, the gap that ends a backward page follows the first entry that it leaves out.
    if (extension.before !== null) return ranges.cursorAfter(matches.sortKey)
    return ranges.cursorAfter(matches.state === 'cut' ? matches.lastTested! : this.#last!)
  }

  /**
   * Covers the entries of the page, but not the match that follows them. A client sends it back as `known`. Without an
   * extension, transactions and watches use it too.
   */
  #observationOf(matches: Matches): Uint8Array {
    const { query, index, reader } = this.#search
    if (query.extension === undefined) return matches.observations(matches.state === 'ended' ? null : this.#last)[0]!
    const [from, last] = this.#reverse ? [this.#last, this.#first] : [this.#first, this.#last]
    const shown = from === null ? { from: '', to: '' } : { from, to: `${last}\0` }
    return packObservation({ id: index.id, revision: reader.revision, ...shown, count: this.#entries.length })
  }

  /** `record` is the stored version, or the value of a pending write. */
  #add(sortKey: string, key: string, record: Version | Uint8Array): void {
    if (record instanceof Version)
      this.#entries.push(packVersion(record, keyBytes(key), this.#isKnown(sortKey, record)))
    else {
      const numbers = { createRevision: 0, modRevision: 0, version: 0, leaseId: 0 }
      this.#entries.push(packEntry({ key: keyBytes(key), value: record, ...numbers }))
    }
    this.#bytes += key.length + record.length
    this.#first ??= sortKey
    this.#last = sortKey
  }

  /** A record that has not changed since an earlier answer was in it, if that answer covered its sort key. */
  #isKnown(sortKey: string, { modRevision }: Version): boolean {
    const { index, reader } = this.#search
    const known = this.#known
    if (known?.id !== index.id || known.revision > reader.revision) return false
    return modRevision <= known.revision && rangeHas(known, sortKey)
  }
}
