// Answers a query of an index: finds the entries of its range, and then reads their records at the same revision.
import type { Done } from '../../../base/env.ts'
import { asStrettoError, refuseInput, StrettoError } from '../../../base/errors.ts'
import {
  answerRecordBytesMax,
  answerRecordsMax,
  type IndexAnswer,
  type IndexQuery
} from '../../../protocol/kv/indexes/query.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import { packEntry } from '../../../protocol/kv/queries.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import type { DeclaredIndex } from '../indexes/declared-index.ts'
import { type BoundedRange, boundedRangeOf, hiddenKind } from '../indexes/hidden-keys.ts'
import { oversizedText } from '../indexes/index-update.ts'
import { JsonDocument } from '../indexes/json-document.ts'
import { type IndexObservation, packObservation, readObservation } from '../indexes/observation.ts'
import { rangeHas, rangeOfQuery } from '../indexes/query-range.ts'
import { packVersion, type Version } from '../table/version.ts'
import { RevisionReader } from './revision-reader.ts'
import type { ScanParts } from './scan.ts'

/** A query examines this many oversized records, with this many bytes. If there are more, they count as matches. */
const examinedRecordsMax = 100
const examinedBytesMax = 262_144

export interface SizedIndexAnswer {
  readonly answer: IndexAnswer
  /** The size of the keys and values in it. */
  readonly bytes: number
}

/** A record that the query has found. */
interface Match {
  readonly position: string
  readonly key: string
  /** The value of a pending write; null for a stored record. */
  readonly pendingValue: Uint8Array | null
}

/** May call `done` synchronously. Its result is null after an error. */
export function answerIndexQuery(parts: ScanParts, query: IndexQuery, done: Done<SizedIndexAnswer | null>): void {
  let search: IndexSearch | IndexAnswer
  try {
    search = beginSearch(parts, query)
  } catch (error) {
    return done(asStrettoError(error), null)
  }
  if (!(search instanceof IndexSearch)) return done(null, { answer: search, bytes: 0 })
  search.run(error => {
    const fault = parts.ended()
    // What was read may then be incomplete. The next attempt reads the new current revision, or fails as COMPACTED.
    if (fault === null && search.revision < parts.table.compacted) answerIndexQuery(parts, query, done)
    else if ((fault ?? error) === null) done(null, search.result())
    else done(fault ?? error, null)
  })
}

/** Returns the answer itself if no search is possible. */
function beginSearch(parts: ScanParts, query: IndexQuery): IndexSearch | IndexAnswer {
  const { table } = parts
  table.checkRevision(query.atRevision)
  const revision = query.atRevision || table.revision
  const index = table.indexes.find(query.definition)
  if (index === undefined) return { kind: 'undeclared' }
  if (index.state === 'invalid') throw invalidIndexError(index)
  if (index.state === 'building') return { kind: 'building', visitedKeys: index.visitedKeys }
  if (revision < index.readyRevision) return { kind: 'too-early', readyRevision: index.readyRevision }
  if (query.cursor !== null && !keyText(query.cursor).startsWith(index.cursorPrefix)) return { kind: 'foreign-cursor' }
  return new IndexSearch(new RevisionReader(parts, revision), index, query)
}

/** The code is not CORRUPT, because no repair of this node's files would help. */
function invalidIndexError({ label, id }: DeclaredIndex): StrettoError {
  const advice = `salvage or restore the data if it is still corrupt, and otherwise run \`stretto index rebuild ${id}\``
  return new StrettoError('CONDITION_FAILED', `${label} may be wrong, because rows were lost: ${advice}`)
}

class IndexSearch {
  readonly revision: number
  readonly #reader: RevisionReader
  readonly #index: DeclaredIndex
  readonly #query: IndexQuery
  readonly #namespace: string
  readonly #range: BoundedRange
  readonly #limit: number
  readonly #known: IndexObservation | null
  /** The stored entries of these records do not count. */
  readonly #pendingKeys: ReadonlySet<string>
  /** The pending records that match and have not been taken. The next one is the last. */
  readonly #pending: Match[]
  /** Up to one more than the limit, which shows whether a cursor is needed. Each knows the stored entries up to it. */
  readonly #matches: (Match & { readonly storedCount: number })[] = []
  readonly #entries: MsgpackValue[] = []
  #count = 0
  #storedCount = 0
  #bytes = 0

  /** @throws StrettoError BAD_REQUEST, TOO_LARGE */
  constructor(reader: RevisionReader, index: DeclaredIndex, query: IndexQuery) {
    this.revision = reader.revision
    this.#reader = reader
    this.#index = index
    this.#query = query
    this.#namespace = keyText(query.namespace)
    if (index.rule.leadingNamespace(this.#namespace) !== this.#namespace)
      refuseInput('the pattern of the index does not match the namespace')
    this.#range = rangeOfQuery(index, query)
    this.#limit = Math.min(query.limit || answerRecordsMax, answerRecordsMax)
    this.#known = query.known && readObservation(query.known)
    const pending = new Map(query.pending.map(({ key, value }) => [keyText(key), value]))
    this.#pendingKeys = new Set(pending.keys())
    this.#pending = [...pending].flatMap(([key, value]) => this.#pendingMatches(key, value))
    this.#pending.sort((a, b) => (this.#precedes(a.position, b.position) ? 1 : -1))
  }

  run(done: Done): void {
    const then =
      (next: () => void): Done =>
      error =>
        error === null ? next() : done(error)
    this.#refuseIfOversizedMatches(then(() => this.#findMatches(then(() => this.#readRecords(done)))))
  }

  result(): SizedIndexAnswer {
    const { revision } = this
    const { id, cursorPrefix } = this.#index
    const entries = this.#entries
    const last = entries.length < this.#matches.length ? this.#matches[entries.length - 1]! : null
    const end = last && (this.#query.reverse ? { from: last.position } : { to: `${last.position}\0` })
    const observation = packObservation({
      id,
      revision,
      ...this.#range,
      ...end,
      count: last?.storedCount ?? this.#storedCount
    })
    const cursor = last && keyBytes(cursorPrefix + last.position)
    const count = this.#query.countOnly ? this.#count : entries.length
    return { answer: { kind: 'result', revision, count, cursor, observation, entries }, bytes: this.#bytes }
  }

  #pendingMatches(key: string, value: Uint8Array | null): Match[] {
    const { rule } = this.#index
    if (value === null || rule.namespaceOf(key) !== this.#namespace) return []
    const { terms, isOversized } = rule.entriesOf(key, new JsonDocument(keyText(value)))
    if (isOversized) throw new StrettoError('TOO_LARGE', oversizedText(this.#index, key))
    return [...terms.keys()]
      .map(term => ({ position: this.#positionOf(term, key), key, pendingValue: value }))
      .filter(({ position }) => rangeHas(this.#range, position))
  }

  /** An oversized record has no entries, so a query that it would match has to fail. */
  #refuseIfOversizedMatches(done: Done): void {
    const index = this.#index
    if (index.oversized === 0 && index.oversizedRevision <= this.revision) return done(null)
    const prefix = index.prefixOf(hiddenKind.oversized, this.#namespace)
    const keys: string[] = []
    const collect = (hiddenKey: string): boolean => {
      const key = this.#namespace + hiddenKey.slice(prefix.length)
      return this.#pendingKeys.has(key) || keys.push(key) <= examinedRecordsMax
    }
    let bytes = 0
    const examine = (record: Version | null, at: number): boolean => {
      if (record === null) throw invalidIndexError(index)
      bytes += record.length
      const mayMatch = at === examinedRecordsMax || bytes > examinedBytesMax || this.#wouldMatch(record)
      if (!mayMatch) return true
      throw new StrettoError('TOO_LARGE', `${oversizedText(index, record.key)}: change or delete that record`)
    }
    const range = { prefix: '', ...boundedRangeOf(prefix), reverse: false, wanted: examinedRecordsMax }
    this.#reader.visitKeys(range, collect, error =>
      error === null ? this.#reader.visitEntriesOf(keys, examine, done) : done(error)
    )
  }

  #wouldMatch({ key, value }: Version): boolean {
    return this.#index.rule.someTerm(new JsonDocument(keyText(value)), term =>
      rangeHas(this.#range, this.#positionOf(term, key))
    )
  }

  #findMatches(done: Done): void {
    const prefix = this.#index.prefixOf(hiddenKind.entry, this.#namespace)
    const visit = (position: string): boolean => {
      this.#takePending(position)
      this.#storedCount++
      const key = this.#index.recordKeyAt(this.#namespace, position)
      if (!this.#pendingKeys.has(key)) this.#take({ position, key, pendingValue: null })
      return this.#matches.length <= this.#limit
    }
    this.#reader.visitKeys(
      { prefix, ...this.#range, reverse: this.#query.reverse, wanted: this.#limit + 1 },
      visit,
      error => {
        this.#takePending(null)
        done(error)
      }
    )
  }

  /** Takes the pending records that precede a position, or all of them. */
  #takePending(position: string | null): void {
    const pending = this.#pending
    const isDue = (match: Match): boolean => position === null || this.#precedes(match.position, position)
    while (pending.length > 0 && isDue(pending.at(-1)!)) this.#take(pending.pop()!)
  }

  #take({ position, key, pendingValue }: Match): void {
    if (this.#query.countOnly) this.#count++
    else this.#matches.push({ position, key, pendingValue, storedCount: this.#storedCount })
  }

  #readRecords(done: Done): void {
    const keys = this.#matches.slice(0, this.#limit).map(({ key }) => key)
    const add = (record: Version | null, at: number): boolean => {
      const { position, key, pendingValue: value } = this.#matches[at]!
      if (value !== null)
        this.#entries.push(
          packEntry({ key: keyBytes(key), value, createRevision: 0, modRevision: 0, version: 0, leaseId: 0 })
        )
      else if (record === null) throw invalidIndexError(this.#index)
      else this.#entries.push(packVersion(record, keyBytes(key), this.#isKnown(position, record)))
      this.#bytes += key.length + (value ?? record!).length
      return this.#bytes < answerRecordBytesMax
    }
    this.#reader.visitEntriesOf(keys, add, done)
  }

  /** A record that has not changed since an earlier answer was in it, if that answer covered its position. */
  #isKnown(position: string, { modRevision }: Version): boolean {
    const known = this.#known
    if (known?.id !== this.#index.id || known.revision > this.revision) return false
    return modRevision <= known.revision && rangeHas(known, position)
  }

  #positionOf(term: string, key: string): string {
    return term + key.slice(this.#namespace.length)
  }

  #precedes(a: string, b: string): boolean {
    return this.#query.reverse ? a > b : a < b
  }
}
