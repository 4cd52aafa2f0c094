// Reads the changes of past revisions. It replays the log from the last flush before them, uses the recorded effects
// where a command alone does not determine its change, and takes the metadata from the history rows.
import { assert } from '../../../base/assert.ts'
import { isBytes, readU16 } from '../../../base/bytes.ts'
import type { Done, EagerDone, Env } from '../../../base/env.ts'
import { asStrettoError, StrettoError } from '../../../base/errors/errors.ts'
import type { SharedTurn } from '../../../base/in-turns.ts'
import { recordOffsets } from '../../../protocol/block.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import { commandOffset, isCommandKind, recordKind, recordOffset } from '../../../protocol/record.ts'
import { type Block, type Index, lastIndexOf } from '../../../raft/types.ts'
import { flushRowsUpTo, readFlushRow, revisionOfFlushRow } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import { changesPerStep, type EffectList, isChangeList } from '../table/effects-row.ts'
import type { StateTable } from '../table/state-table.ts'
import type { Version } from '../table/version.ts'
import type { ChangeCursor, ChangesPage, ChangesQuery, KeyChange, Revision } from './changes.ts'
import { commandsOf, keyOfChange, type RecordReader, valueStoredBy } from './record-reader.ts'
import type { VersionLookup, VersionQuery } from './version-lookup.ts'

/** Approximate size of a change without its key and value. */
const changeBytes = 64

interface ChangeScanParts {
  readonly store: RowStore
  readonly env: Env
  readonly readTurn: SharedTurn
  readonly table: StateTable
  readonly records: RecordReader
  readonly lookup: VersionLookup
  /** The compaction revision is known for a log that begins after this record. */
  readonly checkedLogBase: () => Index
}

/** A change as found in the log. */
interface LoggedChange {
  readonly revision: number
  readonly cause: Revision['cause']
  readonly key: string
  /** Null for a deletion. */
  readonly value: Uint8Array | null
}

/** A cursor over past changes, for watches that catch up from the history. */
export class ChangeScan implements ChangeCursor {
  readonly #parts: ChangeScanParts
  readonly #query: ChangesQuery
  /** The next record, 0 until the start has been found, and the revision before it. */
  #next: Index = 0
  #revision = 0
  /** Changes found and not yet returned. */
  #found: LoggedChange[] = []
  /** Everything up to this revision has been returned. */
  #returned: number
  #passed = 0
  #fault: Error | null = null
  #busy = false

  constructor(parts: ChangeScanParts, query: ChangesQuery) {
    this.#parts = parts
    this.#query = query
    this.#returned = query.after
  }

  next(bytesMax: number, done: Done<ChangesPage>): void {
    assert(!this.#busy, 'one call at a time')
    this.#busy = true
    this.#passed = 0
    const finish = (error: Error | null, page: ChangesPage): void => {
      this.#busy = false
      this.#fault ??= error
      if (this.#fault !== null) return done(this.#fault, nothing)
      this.#returned = page.upTo
      done(null, page)
    }
    this.#parts.env.defer(() => this.#advance(bytesMax, finish))
  }

  close(): void {
    this.#fault ??= new StrettoError('STOPPED', 'the change scan is closed', { fate: 'not-applied' })
    this.#found = []
  }

  get #ended(): boolean {
    return this.#revision >= this.#query.upTo
  }

  #advance(bytesMax: number, done: EagerDone<ChangesPage>): void {
    const fault = this.#fault ?? this.#compactedError()
    if (fault !== null) return done(fault, nothing)
    const go = (error: Error | null): void => (error === null ? this.#advance(bytesMax, done) : done(error, nothing))
    if (this.#query.upTo <= this.#query.after) return done(null, { each: [], upTo: this.#query.upTo, last: true })
    if (this.#next === 0) {
      const error = this.#findStart()
      if (error !== null) return done(error, nothing)
    }
    const isFull = this.#found.length > 0 && bytesOf(this.#found) >= bytesMax
    const enough = this.#ended || this.#passed >= this.#parts.store.limits.changePassBytes || isFull
    if (enough) this.#returnPage(bytesMax, done)
    else this.#readOn(go)
  }

  #compactedError(): StrettoError | null {
    const { table } = this.#parts
    const isAtCompaction = this.#query.includesCompacted === true && this.#returned === table.compacted - 1
    return isAtCompaction && hasCompactedChanges(this.#parts) ? null : compactedSince(table, this.#returned)
  }

  /** Starts after the last record of the last flush at or before the revision. */
  #findStart(): StrettoError | null {
    const { store, records, checkedLogBase } = this.#parts
    const { base } = records
    const flush = lastFlushUpTo(store, this.#returned)
    if (flush instanceof StrettoError) return flush
    const { index, revision } = flush
    // If the log begins later, nothing may have changed in between: that has to be verified first.
    if (index < base && checkedLogBase() < base) return notReadyError()
    this.#next = Math.max(index, base) + 1
    this.#revision = revision
    return null
  }

  #readOn(done: EagerDone): void {
    const { records, store } = this.#parts
    const { onlyKey = null } = this.#query
    if (onlyKey !== null) {
      try {
        this.#skipToChangeOf(onlyKey)
      } catch (error) {
        return done(asStrettoError(error))
      }
      if (this.#ended) return done(null)
    }
    records.blocks(this.#next, store.limits.changeReadBytes, (error, blocks) => {
      if (error !== null) done(error)
      else if (blocks === null) this.#restart(done)
      else this.#scanBlocks(blocks, done)
    })
  }

  /** @throws StrettoError CORRUPT */
  #skipToChangeOf(key: string): void {
    const { lookup, records } = this.#parts
    const { upTo } = this.#query
    const version = lookup.firstVersionAfter(key, Math.max(this.#revision, this.#returned))
    if (version === null || version.modRevision > upTo) this.#revision = upTo
    else if (version.index > this.#next) {
      this.#next = version.index
      const effects = records.effects(version.index)?.slice(0, version.command)
      this.#revision = version.modRevision - 1 - (effects === undefined ? version.command : countChanges(effects))
    }
  }

  /**
   * The log has been compacted beyond the next record. A later flush may hold the state at the last returned revision.
   */
  #restart(done: EagerDone): void {
    this.#next = 0
    this.#found = []
    done(this.#compactedError())
  }

  #scanBlocks(blocks: readonly Block[], done: EagerDone): void {
    const steps = this.#scanSteps(blocks)
    this.#parts.readTurn.run(() => this.#fault === null && steps.next().done !== true, done)
  }

  *#scanSteps(blocks: readonly Block[]): Generator<undefined, void> {
    for (const block of blocks) {
      if (this.#ended) return
      yield* this.#scanBlock(block)
      yield
    }
  }

  /** @throws StrettoError CORRUPT */
  *#scanBlock(block: Block): Generator<undefined, void> {
    const { bytes, first } = block
    const offsets = recordOffsets(block)
    for (let index = Math.max(first, this.#next); index <= lastIndexOf(block) && !this.#ended; index++) {
      const at = offsets[index - first]!
      if (mayChangeState(bytes[at + recordOffset.kind]!))
        yield* this.#scanRecord(bytes, at, this.#parts.records.effects(index))
    }
    this.#next = lastIndexOf(block) + 1
    this.#passed += bytes.length
  }

  /** Scans the record at `at`. Without effects each of its commands did what it says. */
  *#scanRecord(bytes: Uint8Array, at: number, effects: EffectList | undefined): Generator<undefined, void> {
    const expired = bytes[at + recordOffset.kind] === recordKind.expiry
    if (effects === undefined && expired) return
    const cause = expired ? 'expired' : 'command'
    const count = effects?.length ?? readU16(bytes, at + commandOffset.count)
    const { upTo, wants } = this.#query
    const after = this.#returned
    // Nothing in this record is requested: only count the revisions.
    const changed = effects === undefined ? count : countChanges(effects)
    if (this.#revision + changed <= after) {
      this.#revision += changed
      return
    }
    const commands = expired ? [] : commandsOf(bytes, at)
    let passed = 0
    for (let number = 0; number < count && !this.#ended; number++) {
      const effect = effects === undefined ? 1 : effects[number]!
      if (effect === 0) continue
      const revision = ++this.#revision
      if (revision <= after || revision > upTo) continue
      const take = (key: string, value: Uint8Array | null): void => {
        if (wants(key)) this.#found.push({ revision, cause, key, value })
      }
      const command = commands[number]
      if (isChangeList(effect)) {
        for (const change of effect) {
          take(keyOfChange(change), valueStoredBy(change, bytes, at))
          if (++passed % changesPerStep === 0) yield
        }
      } else if (command !== undefined && 'key' in command) {
        const stored = command.op === 'put' ? command.value : null
        take(keyText(command.key), isBytes(effect) ? effect : stored)
      }
    }
  }

  #returnPage(bytesMax: number, done: EagerDone<ChangesPage>): void {
    this.#returnChanges(takeRevisions(this.#found, bytesMax), this.#query.previous ? 'wanted' : 'unwanted', done)
  }

  /** Returns whole revisions, with the metadata of their versions from the history. */
  #returnChanges(changes: readonly LoggedChange[], previous: Previous, done: EagerDone<ChangesPage>): void {
    const rest = this.#found.length - changes.length
    // The scan begins before the first requested revision, which an empty page may not have reached.
    const searched = Math.max(this.#returned, Math.min(this.#revision, this.#query.upTo))
    const upTo = rest > 0 ? changes.at(-1)!.revision : searched
    const last = rest === 0 && this.#ended
    const queries: VersionQuery[] = []
    let bytesMax = this.#query.previousBytesMax
    for (const { key, value, revision } of changes) {
      if (value !== null) queries.push({ key, revision })
      if (previous === 'wanted') queries.push({ key, revision: revision - 1 })
      bytesMax += value?.length ?? 0
    }
    const { lookup } = this.#parts
    const finish = (error: Error | null, versions: readonly (Version | null)[]): void => {
      if (previous === 'wanted' && isTooLarge(error)) {
        const fewer = firstHalf(changes)
        return fewer.length > 0
          ? this.#returnChanges(fewer, previous, done)
          : this.#returnChanges(changes, 'too large', done)
      }
      // A version that was compacted in the meantime may be missing.
      const fault = error ?? this.#compactedError()
      if (fault !== null) return done(fault, nothing)
      let each: Revision[]
      try {
        each = revisionsOf(changes, versions, previous)
      } catch (error) {
        return done(asStrettoError(error), nothing)
      }
      this.#found.splice(0, changes.length)
      done(null, { each, upTo, last })
    }
    if (previous === 'wanted') lookup.find(queries, bytesMax, finish)
    else lookup.findWithoutValues(queries, Number.POSITIVE_INFINITY, finish)
  }
}

/**
 * Whether a scan can still find the changes of the compaction revision itself. It counts revisions from an earlier
 * flush, so the log must have all records since that flush.
 */
export function hasCompactedChanges(parts: Pick<ChangeScanParts, 'store' | 'table' | 'records'>): boolean {
  const flush = lastFlushUpTo(parts.store, Math.max(0, parts.table.compacted - 1))
  return !(flush instanceof StrettoError) && flush.index >= parts.records.base
}

/** Returns the last record and the revision of the last flush at or before `revision`, or the error of that read. */
function lastFlushUpTo(store: RowStore, revision: number): { index: Index; revision: number } | StrettoError {
  const rows = store.rows(flushRowsUpTo(revision), true)
  try {
    // Before the first flush that changed an entry the store was empty.
    if (!rows.next()) return { index: 0, revision: 1 }
    return { index: readFlushRow(rows.key, rows.value).last.index, revision: revisionOfFlushRow(rows.key) }
  } catch (error) {
    return asStrettoError(error)
  } finally {
    rows.close()
  }
}

/** Whether the previous entry of each change is returned. */
type Previous = 'wanted' | 'unwanted' | 'too large'

const nothing: ChangesPage = { each: [], upTo: 0, last: true }

/** How many of the commands have changed something: each has a revision of its own. */
function countChanges(effects: EffectList): number {
  return effects.reduce((sum: number, each) => sum + (each === 0 ? 0 : 1), 0)
}

function mayChangeState(kind: number): boolean {
  return isCommandKind(kind) || kind === recordKind.expiry
}

/** The first changes, about `bytesMax` bytes, up to the end of a revision. */
function takeRevisions(changes: readonly LoggedChange[], bytesMax: number): readonly LoggedChange[] {
  let bytes = 0
  let at = 0
  while (at < changes.length) {
    const each = changes[at]!
    const begins = at > 0 && each.revision !== changes[at - 1]!.revision
    if (begins && bytes >= bytesMax) break
    bytes += sizeOf(each)
    at++
  }
  return changes.slice(0, at)
}

/** About the first half, up to the end of a revision; empty if all are of one revision. */
function firstHalf(changes: readonly LoggedChange[]): readonly LoggedChange[] {
  let end = 0
  for (let at = 1; at < changes.length && (end === 0 || 2 * at <= changes.length); at++) {
    if (changes[at]!.revision !== changes[at - 1]!.revision) end = at
  }
  return changes.slice(0, end)
}

function revisionsOf(
  changes: readonly LoggedChange[],
  versions: readonly (Version | null)[],
  previous: Previous
): Revision[] {
  const each: { revision: number; cause: Revision['cause']; changes: KeyChange[] }[] = []
  let at = 0
  for (const { revision, cause, key, value } of changes) {
    const version = value === null ? null : versions[at++]!
    if (value !== null && version?.modRevision !== revision) {
      throw new StrettoError('CORRUPT', `the history is missing a version written at revision ${revision}`)
    }
    const change: KeyChange = {
      key,
      deleted: value === null,
      value,
      createRevision: version?.createRevision ?? 0,
      version: version?.version ?? 0,
      leaseId: version?.leaseId ?? 0,
      previous: previous === 'wanted' ? versions[at++]! : previous === 'too large' ? undefined : null
    }
    const last = each.at(-1)
    if (last?.revision === revision) last.changes.push(change)
    else each.push({ revision, cause, changes: [change] })
  }
  return each
}

function bytesOf(changes: readonly LoggedChange[]): number {
  let bytes = 0
  for (const each of changes) bytes += sizeOf(each)
  return bytes
}

function sizeOf({ key, value }: LoggedChange): number {
  return changeBytes + key.length + (value?.length ?? 0)
}

/** The error if the changes after `revision` have been compacted; null if they are readable. */
function compactedSince({ compacted }: StateTable, revision: number): StrettoError | null {
  if (revision >= compacted) return null
  const text = `the changes after revision ${revision} have been compacted; only those after ${compacted} are available`
  return new StrettoError('COMPACTED', text)
}

function isTooLarge(error: Error | null): boolean {
  return error instanceof StrettoError && error.code === 'TOO_LARGE'
}

function notReadyError(): StrettoError {
  return new StrettoError('UNAVAILABLE', 'the readable range of the history is still being determined; retry shortly', {
    fate: 'not-applied',
    retryAfterMs: 50
  })
}
