// Iterates over the entries of a range at an earlier revision: current entries that have not changed since, and for the
// others the version from the memtables or history rows, with its value from the log.
import type { Done, Env } from '../../../base/env.ts'
import { inTurns } from '../../../base/in-turns.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { RangeCursor } from '../../../storage/lsm/range-cursor.ts'
import type { CursorRange } from '../../../storage/rows/merging-cursor.ts'
import { type RowPair, revisionOfHistory } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import type { CursorRow, EntryCursor, EntryPage, EntryRows } from '../table/cursor.ts'
import type { ReadView, StateTable } from '../table/state-table.ts'
import type { Version } from '../table/version.ts'
import { historyKeyText, historyRowsBetween, lacksValue, newestUpTo, readHistory, versionFrom } from './history-rows.ts'
import { findInMemtables, type VersionLookup } from './version-lookup.ts'

/** Target size of one batch of values: the batch length adapts to it. */
const valueBytesWanted = 524_288

const noBytes = new Uint8Array(0)

interface RevisionCursorParts {
  readonly store: RowStore
  readonly table: StateTable
  readonly env: Env
  readonly lookup: VersionLookup
}

/** A cursor over the entries of a range as they were at a past revision. */
export class RevisionCursor implements EntryCursor {
  readonly #parts: RevisionCursorParts
  readonly #view: ReadView
  readonly #range: CursorRange
  readonly #revision: number
  /** The current entries, with deletions that are in the memtables. */
  readonly #current: EntryRows
  readonly #history: HistoryCursor
  /** The last entry of each cursor that has not been consumed; undefined if the next one has to be taken. */
  #entry: CursorRow | null | undefined
  #historicalEntry: HistoricalEntry | null | undefined
  /** Entries with their values; those before `#next` have been returned. */
  #ready: Version[] = []
  #next = 0
  /** The current entry. */
  #version: Version | null = null
  #ended = false
  #atOnce: number

  /** `revision` is at most that of the view. Values are not loaded if only keys are requested. */
  constructor(parts: RevisionCursorParts, view: ReadView, range: CursorRange, revision: number) {
    this.#parts = parts
    this.#atOnce = 16 * parts.store.limits.pastEntriesMin
    this.#view = view
    this.#range = range
    this.#revision = revision
    this.#current = parts.table.cursor(view, { ...range, keysOnly: false, deleted: true })
    this.#history = new HistoryCursor(parts.store, range, revision)
  }

  /** This stays 0, because values that are loaded together have their own limit. */
  readonly rowBytes = 0

  step(): boolean | undefined {
    if (this.#next === this.#ready.length) return this.#ended ? false : undefined
    this.#version = this.#ready[this.#next++]!
    return true
  }

  writeTo(page: EntryPage): boolean {
    return page.addVersion(this.#version!)
  }

  /** Merges the current entries with the history until enough entries are found, then loads their values. */
  load(wanted: number, done: Done): void {
    const found: Version[] = []
    const count = Math.max(
      1,
      Math.min(wanted, this.#range.keysOnly ? this.#parts.store.limits.pastEntriesMax : this.#atOnce)
    )
    const gather = (): boolean => {
      if (this.#ended || found.length >= count) return false
      if (this.#entry === undefined) this.#entry = this.#current.nextOrPassed()
      if (this.#historicalEntry === undefined) this.#historicalEntry = this.#history.next()
      if (this.#entry !== undefined && this.#historicalEntry !== undefined) this.#pass(found)
      return true
    }
    const { env } = this.#parts
    env.defer(() => inTurns(env, gather, error => (error === null ? this.#loadValues(found, done) : done(error))))
  }

  close(): void {
    // Ends a `load` in progress: the cursors would open tables again.
    this.#ended = true
    this.#current.close()
    this.#history.close()
  }

  /** Consumes the first key of the two cursors. */
  #pass(found: Version[]): void {
    const entry = this.#entry!
    const historical = this.#historicalEntry!
    const key = this.#firstOf(entry, historical)
    if (key === null) {
      this.#ended = true
      return
    }
    let version: Version | null = null
    if (historical?.key === key) {
      version = historical.version
      this.#historicalEntry = undefined
    }
    if (entry?.key === key) {
      version = this.#versionOf(entry.version!, version)
      this.#entry = undefined
    }
    if (version !== null) found.push(version)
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

  #loadValues(found: Version[], done: Done): void {
    const unloaded: Version[] = []
    for (const version of found) if (lacksValue(version)) unloaded.push(version)
    const ready = (error: Error | null): void => {
      this.#ready = found
      this.#next = 0
      done(error)
    }
    if (this.#range.keysOnly || unloaded.length === 0) {
      for (const version of unloaded) version.setValue(noBytes, 0, 0)
      return ready(null)
    }
    this.#parts.lookup.loadValues(unloaded, Number.POSITIVE_INFINITY, error => {
      this.#pace(unloaded)
      ready(error)
    })
  }

  #pace(brought: readonly Version[]): void {
    const { pastEntriesMin, pastEntriesMax } = this.#parts.store.limits
    let bytes = 0
    for (const { length } of brought) bytes += length
    if (bytes > valueBytesWanted) this.#atOnce = Math.max(pastEntriesMin, this.#atOnce >>> 1)
    else if (brought.length > this.#atOnce >>> 1) this.#atOnce = Math.min(pastEntriesMax, this.#atOnce * 2)
  }
}

/** A key that has history rows, with its version at the revision; null if the history has none. */
interface HistoricalEntry {
  readonly key: string
  readonly version: Version | null
}

/** A cursor over the history rows, as of one revision. */
class HistoryCursor {
  readonly #rows: RangeCursor
  readonly #reverse: boolean
  readonly #revision: number
  /** The key whose rows are being read, and the row that contains its version at the revision. */
  #key: string | null = null
  #versionRow: RowPair | null = null

  /** Reads the rows as they are at this call. */
  constructor(
    store: RowStore,
    range: { readonly from: Uint8Array; readonly to: Uint8Array | null; readonly reverse: boolean },
    revision: number
  ) {
    const { from, to, reverse } = range
    this.#reverse = reverse
    this.#revision = revision
    this.#rows = store.rows(historyRowsBetween(keyText(from), to === null ? null : keyText(to)), reverse)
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
    if (versionRow === null) return { key, version: null }
    const fields = readHistory(versionRow[0], versionRow[1])
    const at = newestUpTo(fields, this.#revision)
    const version = at === -1 ? null : versionFrom(key, fields, at)
    return { key, version: version?.version === 0 ? null : version }
  }
}
