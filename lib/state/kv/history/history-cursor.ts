// Iterates over a range at any readable revision: the current entries, merged with all history rows of the range.
//
// Only the history names the keys that were deleted long ago, so this cursor has to pass all of it. It serves the
// revisions that are older than the list of recent deletions.
import type { RangeCursor } from '../../../storage/lsm/range-cursor.ts'
import type { CursorRange } from '../../../storage/rows/merging-cursor.ts'
import { type RowPair, revisionOfHistory } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import type { CursorRow, EntryPage, EntryRows } from '../table/cursor.ts'
import type { ReadView, StateTable } from '../table/state-table.ts'
import type { Version } from '../table/version.ts'
import { historyKeyText, historyRowsOf, type PastCursor, versionAt, withEmptyValue } from './history-rows.ts'
import { findInMemtables } from './version-lookup.ts'

interface HistoryCursorParts {
  readonly store: RowStore
  readonly table: StateTable
}

/** A cursor whose cost depends on the whole history of its range. */
export class HistoryCursor implements PastCursor {
  past: Version | null = null
  readonly #view: ReadView
  readonly #range: CursorRange
  readonly #revision: number
  /** The current entries, with deletions that are in the memtables. */
  readonly #current: EntryRows
  readonly #history: HistoricalEntries
  /** The last entry of each cursor that has not been consumed; undefined if the next one has to be taken. */
  #entry: CursorRow | null | undefined
  #historicalEntry: HistoricalEntry | null | undefined

  constructor(parts: HistoryCursorParts, view: ReadView, range: CursorRange, revision: number) {
    this.#view = view
    this.#range = range
    this.#revision = revision
    this.#current = parts.table.cursor(view, { ...range, keysOnly: false, deleted: true })
    this.#history = new HistoricalEntries(parts.store, range, revision)
  }

  get rowBytes(): number {
    return this.#current.rowBytes
  }

  step(): boolean | undefined {
    if (this.#entry === undefined) this.#entry = this.#current.nextOrPassed()
    if (this.#historicalEntry === undefined) this.#historicalEntry = this.#history.next()
    const entry = this.#entry
    const historical = this.#historicalEntry
    if (entry === undefined || historical === undefined) return undefined
    const key = this.#firstOf(entry, historical)
    if (key === null) return false
    let version: Version | null = null
    if (historical?.key === key) {
      version = historical.version
      this.#historicalEntry = undefined
    }
    if (entry?.key === key) {
      version = this.#versionOf(entry.version!, version)
      this.#entry = undefined
    }
    this.past = version !== null && this.#range.keysOnly ? withEmptyValue(version) : version
    return version === null ? undefined : true
  }

  writeTo(page: EntryPage): boolean {
    return page.addVersion(this.past!)
  }

  close(): void {
    this.#current.close()
    this.#history.close()
  }

  #firstOf(entry: CursorRow | null, historical: HistoricalEntry | null): string | null {
    if (entry === null || historical === null) return entry?.key ?? historical?.key ?? null
    return this.#range.reverse === entry.key > historical.key ? entry.key : historical.key
  }

  /** The version at the revision; `historical` is the one from the history rows. */
  #versionOf(current: Version, historical: Version | null): Version | null {
    if (current.modRevision <= this.#revision) return current.deleted ? null : current
    const found = findInMemtables(this.#view.memtables, current.key, this.#revision)
    return found === undefined || found === 'older' ? historical : found
  }
}

/** A key that has history rows, with its version at the revision; null if the history has none. */
interface HistoricalEntry {
  readonly key: string
  readonly version: Version | null
}

/** A cursor over the history rows, as of one revision. */
class HistoricalEntries {
  readonly #rows: RangeCursor
  readonly #reverse: boolean
  readonly #revision: number
  /** The key whose rows are being read, and the row that contains its version at the revision. */
  #key: string | null = null
  #versionRow: RowPair | null = null

  /** Reads the rows as they are at this call. */
  constructor(store: RowStore, range: CursorRange, revision: number) {
    this.#reverse = range.reverse
    this.#revision = revision
    this.#rows = store.rows(historyRowsOf(range), range.reverse)
  }

  /**
   * Reads one row. Returns the entry of the previous key once all its rows are read, undefined while it may have more,
   * and null at the end.
   * @throws StrettoError CORRUPT
   */
  next(): HistoricalEntry | null | undefined {
    if (!this.#rows.nextOrDeleted()) return this.#key === null ? null : this.#endKey(null)
    if (this.#rows.deleted) return undefined
    const rowKey = this.#rows.key
    const key = historyKeyText(rowKey)
    const ended = this.#key === null || this.#key === key ? undefined : this.#endKey(key)
    this.#key = key
    // The first row of a key that ends after the revision; in reverse order it comes last.
    const later = revisionOfHistory(rowKey) > this.#revision
    if (later && (this.#reverse || this.#versionRow === null)) this.#versionRow = [rowKey, this.#rows.value]
    return ended
  }

  close(): void {
    this.#rows.close()
  }

  #endKey(next: string | null): HistoricalEntry {
    const key = this.#key!
    const versionRow = this.#versionRow
    this.#key = next
    this.#versionRow = null
    return { key, version: versionRow === null ? null : versionAt(key, versionRow, this.#revision) }
  }
}
