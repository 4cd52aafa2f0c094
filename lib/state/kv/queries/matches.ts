// Walks over the matches of a search in order. It can pause after any entry.
import type { DeclaredIndex } from '../indexes/declared-index.ts'
import type { EntryFilter } from '../indexes/entry-filter.ts'
import { packObservation } from '../indexes/observation.ts'
import type { QueryRanges } from '../indexes/query-range.ts'
import { decodeNumber, type FieldOrder } from '../indexes/term.ts'
import { type EntryStream, type SplitPosition, StoredStream } from './entry-streams.ts'
import type { RevisionReader, Steps } from './revision-reader.ts'

/** What a walk needs of its search. */
export interface MatchRules {
  readonly reader: RevisionReader
  readonly index: DeclaredIndex
  readonly ranges: QueryRanges
  /** Null if the entries decide no condition. */
  readonly entryFilter: EntryFilter | null
  /** A walk ends early after its entry filter has tested this many entries. */
  readonly testedEntriesMax: number
  /** True if each entry of the ranges that passes the entry filter is a match, whatever its record. */
  readonly acceptsAll: boolean
  /**
   * Decides whether an entry that has passed is a match. Returns null if the filter may examine no further record.
   * @throws StrettoError TOO_LARGE instead, unless the answer may end early
   */
  accepts(sortKey: string): Steps<boolean | null>
  readonly hasPending: boolean
  /** Whether the record of the entry has a pending write, in which case only `accepts` can decide. */
  isPending(sortKey: string): boolean
  /** Returns the entry of a pending record that matches. */
  pendingMatchAt(sortKey: string): SplitPosition | undefined
}

/** One walk over the matches of a search. After `advance` has passed a match, that is the current one. */
export class Matches {
  /** `cut` means that the filter has reached its limit, at an entry that it has not examined. */
  state: 'open' | 'cut' | 'ended' = 'open'
  /** Once the walk is cut, this is the last entry that the search has accepted or rejected. */
  lastTested: string | null = null
  readonly #search: MatchRules
  readonly #stream: EntryStream
  readonly #ranges: readonly StoredStream[]
  #passed = 0
  #testedEntries = 0
  /** False once the ranges have been moved one by one, so that the merge has no current entry. */
  #isOrdered = true

  constructor(search: MatchRules, stream: EntryStream, ranges: readonly StoredStream[]) {
    this.#search = search
    this.#stream = stream
    this.#ranges = ranges
  }

  get sortKey(): string {
    return this.#stream.sortKey
  }

  /** The stored entry of a pending record can have the same sort key as its new one, but another head. */
  get head(): string {
    return (this.#search.pendingMatchAt(this.sortKey) ?? this.#stream).head
  }

  /** Decodes the part that begins at `start` of the current sort key, if that is a number. */
  numberAt(start: number, order: FieldOrder): number | null {
    const stream = this.#stream
    return stream instanceof StoredStream ? stream.numberAt(start, order) : decodeNumber(stream.sortKey, start, order)
  }

  /** Passes up to `most` matches, or fewer if `visit` returns false. Returns their number. */
  *advance(most: number, visit?: () => boolean): Steps<number> {
    const search = this.#search
    const { reader, acceptsAll, entryFilter, testedEntriesMax, hasPending } = search
    const stream = this.#stream
    let count = 0
    while (count < most && this.state === 'open') {
      if (reader.isPauseDue(1)) yield
      const found = stream.step(null)
      if (found === false) this.state = 'ended'
      if (found !== true) continue
      let isMatch: boolean | null = true
      if (entryFilter !== null && !(hasPending && search.isPending(stream.sortKey)))
        isMatch = this.#testedEntries++ < testedEntriesMax ? this.#passes(entryFilter) : null
      if (isMatch === true && !acceptsAll) isMatch = yield* search.accepts(stream.sortKey)
      if (isMatch === null) this.state = 'cut'
      else if (!acceptsAll || this.#testedEntries === testedEntriesMax) this.lastTested = stream.sortKey
      if (isMatch !== true) continue
      count++
      if (visit?.() === false) break
    }
    this.#passed += count
    return count
  }

  #passes(filter: EntryFilter): boolean {
    const stream = this.#stream
    return stream instanceof StoredStream ? stream.passes(filter) : filter.passes(stream.head + stream.sortKey, 0)
  }

  /** Returns the number of all matches up to `most`, including those that were passed. It ends the walk. */
  *count(most: number): Steps<number> {
    const { reader, acceptsAll, entryFilter, ranges } = this.#search
    if (!acceptsAll || ranges.mayRepeat || this.#passed >= most) {
      yield* this.advance(most - this.#passed)
      return Math.min(most, this.#passed)
    }
    // Each entry that passes is another match, so counting needs neither their order nor their keys.
    this.#isOrdered = false
    const isMatch = (range: StoredStream): boolean => entryFilter === null || range.passes(entryFilter)
    // A merge has already moved its other ranges to entries that the walk has not reached.
    const ahead = this.#ranges.filter(range => range.state === 'reading' && range.sortKey !== this.sortKey)
    let count = this.#passed + ahead.filter(isMatch).length
    for (const range of this.#ranges) {
      while (count < most && range.state !== 'ended') {
        if (reader.isPauseDue(1)) yield
        if (range.step(null) === true && isMatch(range)) count++
      }
    }
    return Math.min(most, count)
  }

  /**
   * Describes the entries on which the walk has depended so far, with at least one observation. `end` is the last sort
   * key that matters, by default the current one.
   */
  observations(end = this.state !== 'ended' && this.#isOrdered ? this.sortKey : null): Uint8Array[] {
    const { index, reader } = this.#search
    const covered = this.#ranges.map(range => range.covered(end))
    return (covered.length === 0 ? [{ from: '', to: '', count: 0 }] : covered).map(({ from, to, count }) =>
      packObservation({ id: index.id, revision: reader.revision, from, to, count })
    )
  }
}
