// Finds versions of keys at past revisions: in the memtables, in the row of the entry, or in the history rows, and
// their values in the log.
//
// Writes may continue in the meantime. A past version does not change; a flush only moves it from memory to disk, in
// one atomic step, and the lookup searches in that order. If compaction is faster, the version or its record is not
// found: the caller detects that by checking the compaction revision afterwards.
import type { EagerDone } from '../../../base/env.ts'
import { StrettoError } from '../../../base/errors/errors.ts'
import { compactedText } from '../../../base/errors/parsed-texts.ts'
import type { SharedTurn } from '../../../base/in-turns.ts'
import { fieldsPerVersion, revisionOfHistory } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import type { Memtable } from '../table/memtable.ts'
import type { StateTable } from '../table/state-table.ts'
import { Version } from '../table/version.ts'
import { historyRowsAfter, lacksValue, newestUpTo, readHistory, versionFrom } from './history-rows.ts'
import { byLogPosition, type RecordReader } from './record-reader.ts'

interface VersionLookupParts {
  readonly store: RowStore
  readonly readTurn: SharedTurn
  readonly table: StateTable
  readonly records: RecordReader
  /** Why the lookups have to end; null while they may continue. */
  readonly ended?: () => Error | null
}

/** A key and a revision, which is at most the current one. */
export interface VersionQuery {
  readonly key: string
  readonly revision: number
}

/** In the order of the queries; null if the key did not exist. */
type FoundVersionList = (Version | null)[]

/** Numbers of queries that are to be answered from disk, and where their results go. */
interface DiskReads {
  readonly queries: readonly VersionQuery[]
  readonly onDisk: number[]
  readonly inHistory: number[]
  readonly results: FoundVersionList
  readonly bytesMax: number
}

/** Answers point reads at past revisions. */
export class VersionLookup {
  readonly #parts: VersionLookupParts

  constructor(parts: VersionLookupParts) {
    this.#parts = parts
  }

  /** Returns lookups that fail as soon as `ended` gives a reason. */
  until(ended: () => Error | null): VersionLookup {
    return new VersionLookup({ ...this.#parts, ended })
  }

  /**
   * Returns the versions with their values. TOO_LARGE if the values exceed `bytesMax`, COMPACTED if one is compacted.
   */
  find(queries: readonly VersionQuery[], bytesMax: number, done: EagerDone<FoundVersionList>): void {
    this.findWithoutValues(queries, bytesMax, (error, results) => {
      if (error !== null) return done(error, results)
      const versions = results.filter(version => version !== null)
      this.loadValues(versions, bytesMax, error => done(error, results))
    })
  }

  /**
   * Gives the versions, whose values may have to be loaded (`lacksValue`). TOO_LARGE as in `find`.
   */
  findWithoutValues(queries: readonly VersionQuery[], bytesMax: number, done: EagerDone<FoundVersionList>): void {
    const results: FoundVersionList = queries.map(() => null)
    const onDisk: number[] = []
    const inHistory: number[] = []
    const locations = new Map<string, FoundLocation>()
    for (const at of latestFirst(queries)) {
      const { key, revision } = queries[at]!
      const found = this.#inMemory(key, revision, locations)
      if (found === 'older') inHistory.push(at)
      else if (found === undefined) onDisk.push(at)
      else results[at] = found
    }
    this.#readDisk({ queries, onDisk, inHistory, results, bytesMax }, error => done(error, results))
  }

  /**
   * The first version of the key after this revision, which may be a deletion, without its value;
   * null if there is none.
   * @throws StrettoError CORRUPT
   */
  firstVersionAfter(key: string, revision: number): Version | null {
    const { store, table } = this.#parts
    const rows = store.rows(historyRowsAfter(key, revision))
    try {
      while (rows.next()) {
        const fields = readHistory(rows.key, rows.value)
        for (let at = 0; at < fields.length; at += fieldsPerVersion) {
          if ((fields[at] as number) > revision) return versionFrom(key, fields, at)
        }
      }
    } finally {
      rows.close()
    }
    const entry = table.read(key)
    if (entry !== null && entry.modRevision > revision) return entry
    let first: Version | null = null
    for (const { versions } of table.memtables) {
      let version = versions.get(key) ?? null
      for (; version !== null && version.modRevision > revision; version = version.older) first = version
    }
    return first
  }

  /** Loads the missing values of the versions. */
  loadValues(versions: readonly Version[], bytesMax: number, done: EagerDone): void {
    let bytes = 0
    const unloaded: Version[] = []
    for (const version of versions) {
      if (lacksValue(version)) unloaded.push(version)
      else bytes += Math.max(0, version.length)
    }
    if (bytes > bytesMax) return done(answerTooLargeError(bytesMax))
    if (unloaded.length === 0) return done(null)
    const elsewhere: Version[] = []
    const take = (version: Version, gone: boolean): boolean => {
      if (gone) elsewhere.push(version)
      else bytes += version.length
      return bytes <= bytesMax && this.#ended() === null
    }
    this.#parts.records.loadValues(unloaded.toSorted(byLogPosition), take, error => {
      const fault = this.#ended() ?? error
      if (fault !== null || bytes > bytesMax) return done(fault ?? answerTooLargeError(bytesMax))
      this.#loadPreservedValues(elsewhere, bytes, bytesMax, done)
    })
  }

  #ended(): Error | null {
    return this.#parts.ended?.() ?? null
  }

  #run(step: () => boolean, done: EagerDone): void {
    this.#parts.readTurn.run(
      () => this.#ended() === null && step(),
      error => done(this.#ended() ?? error)
    )
  }

  /** Loads values of compacted records: they are in the row of the entry, or preserved in the history row. */
  #loadPreservedValues(versions: readonly Version[], bytesBefore: number, bytesMax: number, done: EagerDone): void {
    if (versions.length === 0) return done(null)
    const queries = versions.map(({ key, modRevision }) => ({ key, revision: modRevision }))
    const results: FoundVersionList = versions.map(() => null)
    this.#readDisk({ queries, onDisk: [...queries.keys()], inHistory: [], results, bytesMax }, error => {
      if (error !== null) return done(error)
      let bytes = bytesBefore
      for (const [at, version] of versions.entries()) {
        const preserved = results[at]
        if (preserved?.modRevision !== version.modRevision || lacksValue(preserved))
          return done(compactedError(this.#parts.table.compacted))
        version.setValue(preserved.bytes, preserved.at, preserved.length)
        bytes += version.length
      }
      done(bytes > bytesMax ? answerTooLargeError(bytesMax) : null)
    })
  }

  /** Reads the entries of the queries `onDisk`, then the history rows of those that have changed since. */
  #readDisk({ queries, onDisk, inHistory, results, bytesMax }: DiskReads, done: EagerDone): void {
    let bytes = 0
    const read = (): boolean => {
      const at = onDisk.pop()
      if (at === undefined) return false
      const { key, revision } = queries[at]!
      const entry = this.#parts.table.read(key)
      if (entry === null || entry.modRevision > revision) {
        inHistory.push(at)
        return true
      }
      results[at] = entry
      bytes += entry.length
      if (bytes > bytesMax) throw answerTooLargeError(bytesMax)
      return true
    }
    this.#run(read, error => {
      if (error === null) this.#readHistory(queries, inHistory, results, done)
      else done(error)
    })
  }

  /**
   * Looks for the version in memory. Returns `older` if it is in the history on disk, and undefined for an unknown key.
   */
  #inMemory(
    key: string,
    revision: number,
    locations: Map<string, FoundLocation>
  ): Version | null | 'older' | undefined {
    const { table } = this.#parts
    const found = findInMemtables(table.memtables, key, revision, locations)
    if (found !== undefined) return found
    const cached = table.cache.get(key)
    if (cached === undefined) return undefined
    return cached.modRevision <= revision ? presentCopy(cached) : 'older'
  }

  /** @param numbers - Positions in `queries` of those that only the history rows can answer. */
  #readHistory(
    queries: readonly VersionQuery[],
    numbers: readonly number[],
    results: FoundVersionList,
    done: EagerDone
  ): void {
    // Groups the queries by key, earliest revision first: they often need the same row.
    const sorted = numbers.toSorted((a, b) => order(queries[a]!, queries[b]!))
    let next = 0
    const read = (): boolean => {
      if (next === sorted.length) return false
      next = this.#readKey(queries, sorted, next, results)
      return true
    }
    this.#run(read, done)
  }

  /** Answers the queries of one key, from `from` on; gives the first of the next key. */
  #readKey(
    queries: readonly VersionQuery[],
    sorted: readonly number[],
    from: number,
    results: FoundVersionList
  ): number {
    const { key, revision } = queries[sorted[from]!]!
    let end = from + 1
    while (end < sorted.length && queries[sorted[end]!]!.key === key) end++
    const rows = this.#parts.store.rows(historyRowsAfter(key, revision))
    try {
      // A version that no row contains did not exist.
      for (let next = from; next < end && rows.next(); ) {
        next = answerFrom(rows.key, rows.value, queries, sorted, next, end, results)
      }
    } finally {
      rows.close()
    }
    return end
  }
}

/** Where the search for a key has stopped: number of the memtable, and the version found in it. */
interface FoundLocation {
  readonly memtable: number
  readonly version: Version | null
}

/**
 * Finds the version of a key in the memtables; its value may be in the log. Null: the key did not exist. `older`: the
 * key has changed, and its version is older than the memtables. Undefined: they do not contain the key. `locations`
 * remembers positions for callers that ask for several revisions, latest first: the many versions of a busy key are
 * then passed only once.
 */
export function findInMemtables(
  memtables: readonly Memtable[],
  key: string,
  revision: number,
  locations?: Map<string, FoundLocation>
): Version | null | 'older' | undefined {
  const location = locations?.get(key)
  let known = location !== undefined
  for (let number = location?.memtable ?? 0; number < memtables.length; number++) {
    const { versions } = memtables[number]!
    const newest = versions.get(key)
    if (newest === undefined) continue
    known = true
    let version = location?.memtable === number ? location.version : newest
    while (version !== null && version.modRevision > revision) version = version.older
    locations?.set(key, { memtable: number, version })
    if (version !== null) return presentCopy(version)
  }
  return known ? 'older' : undefined
}

/** Answers the queries from `next` on whose revision is below that of the row; returns the first that is left. */
function answerFrom(
  rowKey: Uint8Array,
  row: Uint8Array,
  queries: readonly VersionQuery[],
  sorted: readonly number[],
  next: number,
  end: number,
  results: FoundVersionList
): number {
  const until = revisionOfHistory(rowKey)
  let at = next
  if (at === end || queries[sorted[at]!]!.revision >= until) return at
  const fields = readHistory(rowKey, row)
  for (; at < end; at++) {
    const { key, revision } = queries[sorted[at]!]!
    if (revision >= until) break
    const from = newestUpTo(fields, revision)
    if (from !== -1) results[sorted[at]!] = presentOrNull(versionFrom(key, fields, from))
  }
  return at
}

/** A copy, because the version in memory may lose its value. */
function presentCopy(version: Version): Version | null {
  return version.deleted ? null : version.copy()
}

function presentOrNull(version: Version): Version | null {
  return version.version === 0 ? null : version
}

/** Positions of the queries, latest revision first. */
function latestFirst(queries: readonly VersionQuery[]): readonly number[] {
  return [...queries.keys()].sort((a, b) => queries[b]!.revision - queries[a]!.revision)
}

function order(a: VersionQuery, b: VersionQuery): number {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1
  return a.revision - b.revision
}

/** The compaction revision rises before the log is compacted. */
function compactedError(compacted: number): StrettoError {
  const text = `the requested revision ${compactedText(compacted)}`
  return new StrettoError('COMPACTED', text)
}

export function answerTooLargeError(bytesMax: number): StrettoError {
  return new StrettoError('TOO_LARGE', `the answer exceeds ${bytesMax} bytes; request fewer keys per call`)
}
