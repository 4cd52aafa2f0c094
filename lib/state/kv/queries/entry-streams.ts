// Streams of index entries in the order of their sort keys: one range, and unions and intersections of streams.
//
// Each step moves at most one cursor by one row, so a search can pause anywhere. A range decodes the key of an entry
// only when somebody asks for it, so entries that are only counted or skipped cost no string.
import { Heap } from '../../../base/structures/heap.ts'
import type { RangeCursor } from '../../../storage/lsm/range-cursor.ts'
import { userKeyAt } from '../../../storage/rows/row-format.ts'
import type { EntryFilter } from '../indexes/entry-filter.ts'
import type { BoundedRange } from '../indexes/hidden-keys.ts'
import { decodeNumber, type FieldOrder } from '../indexes/term.ts'
import type { EntryCursor, EntryPage } from '../table/cursor.ts'
import type { Version } from '../table/version.ts'
import { type RevisionReader, workPerSearch } from './revision-reader.ts'

/** A range passes this many unwanted entries one by one, which costs about as much as a search, and then searches. */
const passedEntriesMax = 48

/** An entry, whose position is `head` followed by `sortKey`. */
export interface SplitPosition {
  readonly head: string
  readonly sortKey: string
}

/** After `step` has returned true, the stream has a current entry. No sort key occurs twice. */
export interface EntryStream extends SplitPosition {
  /**
   * Returns undefined if it needs further steps to reach its next entry, and false at the end.
   * @param floor - The caller wants no entry that precedes this sort key.
   * @throws StrettoError CORRUPT
   */
  step(floor: string | null): boolean | undefined
}

/** What the streams of one walk share. */
export interface Walk {
  readonly reader: RevisionReader
  /** The beginning of the keys of all entries. */
  readonly prefix: string
  readonly reverse: boolean
  /** An observation needs the number of all entries in its range, so none may be jumped over. */
  readonly mayJump: boolean
}

export function precedes(a: string, b: string, reverse: boolean): boolean {
  return reverse ? a > b : a < b
}

/** The stored entries that have one head. */
export class StoredStream implements EntryStream, EntryPage {
  readonly head: string
  /** The number of entries so far, including the current one. */
  count = 0
  state: 'unread' | 'reading' | 'ended' = 'unread'
  readonly #walk: Walk
  readonly #positions: BoundedRange
  readonly #cursor: EntryCursor
  readonly #sortKeyAt: number
  /** Null until it is decoded. */
  #sortKey: string | null = null
  /** The last decoded sort key before the current one. */
  #passedKey: string | null = null
  #unwanted = 0
  #numbers: NumberReader | undefined
  #tester: EntryTester | undefined

  constructor(walk: Walk, head: string, positions: BoundedRange, cursor: EntryCursor) {
    this.head = head
    this.#walk = walk
    this.#positions = positions
    this.#cursor = cursor
    this.#sortKeyAt = walk.prefix.length + head.length
  }

  get sortKey(): string {
    if (this.#sortKey === null) this.#cursor.writeTo(this)
    return this.#sortKey!
  }

  /** Decodes a number of the current sort key without making a string. All calls must name the same part. */
  numberAt(start: number, order: FieldOrder): number | null {
    this.#numbers ??= new NumberReader(this.#sortKeyAt + start, order)
    this.#cursor.writeTo(this.#numbers)
    return this.#numbers.value
  }

  /** Tests the current entry without making a string. All calls must give the same filter. */
  passes(filter: EntryFilter): boolean {
    this.#tester ??= new EntryTester(this.#walk.prefix.length, filter)
    this.#cursor.writeTo(this.#tester)
    return this.#tester.passes
  }

  step(floor: string | null): boolean | undefined {
    if (this.state === 'unread') {
      this.state = 'reading'
      this.#walk.reader.countWork(workPerSearch)
    }
    this.#passedKey = this.#sortKey ?? this.#passedKey
    this.#sortKey = null
    const found = this.#cursor.step()
    if (found === false) this.state = 'ended'
    if (found !== true) return found
    this.count++
    return floor === null || this.#reaches(floor)
  }

  #reaches(floor: string): true | undefined {
    const { prefix, reverse, mayJump } = this.#walk
    if (!precedes(this.sortKey, floor, reverse)) {
      this.#unwanted = 0
      return true
    }
    if (++this.#unwanted === passedEntriesMax && mayJump)
      this.#cursor.skipTo?.(prefix + this.head + floor + (reverse ? '\0' : ''))
    return undefined
  }

  /**
   * Returns the positions that this stream has covered, and the number of their entries. It leaves out the current
   * entry if that lies beyond the sort key `end`, because a merge has then only looked ahead at it.
   */
  covered(end: string | null): BoundedRange & { readonly count: number } {
    const { reverse } = this.#walk
    const { from, to } = this.#positions
    if (this.state === 'unread') return { from, to: from, count: 0 }
    const isEnded = this.state === 'ended'
    const isBeyond = end !== null && (isEnded || precedes(end, this.sortKey, reverse))
    if (isEnded && !isBeyond) return { from, to, count: this.count }
    let last = isBeyond ? end : this.sortKey
    if (this.#passedKey !== null && precedes(last, this.#passedKey, reverse)) last = this.#passedKey
    const count = this.count - (isBeyond && !isEnded ? 1 : 0)
    return reverse ? { from: this.head + last, to, count } : { from, to: `${this.head + last}\0`, count }
  }

  addRow({ bytes, keyAt, valueAt }: RangeCursor): boolean {
    this.#sortKey = bytes.toString('latin1', keyAt + userKeyAt + this.#sortKeyAt, valueAt)
    return true
  }

  addVersion({ key }: Version): boolean {
    this.#sortKey = key.slice(this.#sortKeyAt)
    return true
  }
}

class NumberReader implements EntryPage {
  value: number | null = null
  readonly #start: number
  readonly #order: FieldOrder

  constructor(start: number, order: FieldOrder) {
    this.#start = start
    this.#order = order
  }

  addRow({ bytes, keyAt }: RangeCursor): boolean {
    this.value = decodeNumber(bytes, keyAt + userKeyAt + this.#start, this.#order)
    return true
  }

  addVersion({ key }: Version): boolean {
    this.value = decodeNumber(key, this.#start, this.#order)
    return true
  }
}

class EntryTester implements EntryPage {
  passes = false
  readonly #termAt: number
  readonly #filter: EntryFilter

  constructor(termAt: number, filter: EntryFilter) {
    this.#termAt = termAt
    this.#filter = filter
  }

  addRow({ bytes, keyAt }: RangeCursor): boolean {
    this.passes = this.#filter.passes(bytes, keyAt + userKeyAt + this.#termAt)
    return true
  }

  addVersion({ key }: Version): boolean {
    this.passes = this.#filter.passes(key, this.#termAt)
    return true
  }
}

/** Entries that are in memory, such as those of pending writes. */
export class ListStream implements EntryStream {
  head = ''
  sortKey = ''
  /** The next entry is the last. */
  readonly #left: SplitPosition[]

  constructor(entries: readonly SplitPosition[], reverse: boolean) {
    this.#left = entries.toSorted((a, b) => (precedes(a.sortKey, b.sortKey, reverse) ? 1 : -1))
  }

  step(): boolean {
    const next = this.#left.pop()
    if (next === undefined) return false
    this.head = next.head
    this.sortKey = next.sortKey
    return true
  }
}

/** The sort keys that any of the streams has. */
export function unionOf(streams: readonly EntryStream[], reverse: boolean): EntryStream {
  return streams.length === 1 ? streams[0]! : new Union(streams, reverse)
}

/** The sort keys that all of the streams have. There is at least one stream. */
export function intersectionOf(streams: readonly EntryStream[]): EntryStream {
  return streams.length === 1 ? streams[0]! : new Intersection(streams)
}

class Union implements EntryStream {
  head = ''
  sortKey = ''
  readonly #reverse: boolean
  /** The streams that have to move before the next entry is known. */
  readonly #due: EntryStream[]
  /** The streams whose current entries are still to come. */
  readonly #waiting: Heap<EntryStream>

  constructor(streams: readonly EntryStream[], reverse: boolean) {
    this.#reverse = reverse
    this.#due = [...streams]
    this.#waiting = new Heap((a, b) => precedes(a.sortKey, b.sortKey, reverse))
  }

  step(floor: string | null): boolean | undefined {
    const due = this.#due
    const waiting = this.#waiting
    if (due.length > 0) {
      const found = due[due.length - 1]!.step(floor)
      if (found === undefined) return undefined
      const stream = due.pop()!
      if (found) waiting.push(stream)
      if (due.length > 0) return undefined
    }
    const { first } = waiting
    if (first === undefined) return false
    this.head = first.head
    this.sortKey = first.sortKey
    while (waiting.first?.sortKey === this.sortKey) due.push(waiting.pop()!)
    return floor !== null && precedes(this.sortKey, floor, this.#reverse) ? undefined : true
  }
}

/** The streams take turns. Each moves to the sort key of the one before it or beyond, until all agree. */
class Intersection implements EntryStream {
  head = ''
  sortKey = ''
  readonly #streams: readonly EntryStream[]
  #turn = 0
  /** The number of streams that are at `sortKey`; 0 if the next stream proposes a new one. */
  #agreeing = 0

  constructor(streams: readonly EntryStream[]) {
    this.#streams = streams
  }

  step(): boolean | undefined {
    const streams = this.#streams
    const stream = streams[this.#turn]!
    const found = stream.step(this.#agreeing === 0 ? null : this.sortKey)
    if (found !== true) return found
    this.#agreeing = stream.sortKey === this.sortKey ? this.#agreeing + 1 : 1
    this.head = stream.head
    this.sortKey = stream.sortKey
    this.#turn = (this.#turn + 1) % streams.length
    if (this.#agreeing < streams.length) return undefined
    this.#agreeing = 0
    return true
  }
}
