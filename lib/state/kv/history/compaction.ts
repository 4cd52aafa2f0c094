// Compacts the history after the log has been compacted: deletes rows that refer to log records which no longer exist,
// in the background, and between flushes as long as these leave time for it.
//
// Before the log is compacted, the values that the history still needs are copied from it into the history rows. Then,
// in two steps, the next flush makes the new compaction revision durable, and the rows below it are deleted. Nothing
// waits for this, and an interrupted compaction is repeated after a restart.
import type { Done, EagerDone, Env } from '../../../base/env.ts'
import { isCorruption, isDataLoss } from '../../../base/errors/error-causes.ts'
import { asStrettoError } from '../../../base/errors/errors.ts'
import type { Index } from '../../../raft/types.ts'
import { RowBatch } from '../../../storage/lsm/batch.ts'
import type { DurableState } from '../../../storage/rows/durable-state.ts'
import {
  allFlushRows,
  effectsUpTo,
  flushRowsBelow,
  flushRowsUpTo,
  historyRange,
  indexOfFlushRow,
  type RowRange,
  readStateHeader,
  revisionOfFlushRow,
  revisionOfHistory,
  stateHeaderKey,
  writeStateHeader
} from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import { type RowSweepParts, sweepRows } from '../table/row-sweep.ts'
import type { StateTable } from '../table/state-table.ts'
import { preserveBeforeLogCompaction } from './preserve-before-log-compaction.ts'
import type { RecordReader } from './record-reader.ts'

interface CompactionParts {
  readonly store: RowStore
  readonly env: Env
  readonly table: StateTable
  readonly records: RecordReader
  readonly state: DurableState
  /** Called when a write fails. */
  readonly failed: (error: Error) => void
}

/** The flushes around a log base. */
interface FlushesAroundBase {
  readonly base: Index
  /** Revision of the newest flush at or below the base, 0 for none. */
  readonly below: number
  /** Revision of the first flush at or above the base: the log holds all changes after it. 0 for none. */
  readonly above: number
  /** There are flushes before `below`. A sweep deletes them last, so it has not ended yet. */
  readonly hasEarlier: boolean
}

/** Without a condition all rows of the range are deleted. */
type Sweep = readonly [range: RowRange, isCompacted?: (key: Buffer) => boolean]

/** A start reads a history of this size even if nothing shows that a sweep was interrupted. */
const sweptAtStartBytesMax = 1_048_576

/** The share of the remaining history that may be given up. A log at three quarters of its limit then keeps half. */
const expendableShare = 1 / 3

/** Keeps the history consistent with a log that is being compacted, and deletes what is no longer readable. */
export class HistoryCompaction {
  readonly #newJob: () => RowSweepParts
  readonly #store: RowStore
  readonly #state: DurableState
  readonly #table: StateTable
  readonly #records: RecordReader
  #base: Index = 0
  #baseAtStart: Index = 0
  /** The log has been compacted up to here, or is about to be. */
  #upcomingLogBase: Index = 0
  #checkedLogBase: Index = 0
  /**
   * The last compact command processed, and the record up to which the history no longer needs the log because of it.
   */
  #requestedCompaction = 0
  #released: Index = 0
  #working = false
  /**
   * The compaction revision that the next flush writes, ignoring newer compact commands, and the one
   * that the last wrote.
   */
  #revision = 0
  #flushedRevision = 0
  /** Continues the compaction once a flush has written the revision. */
  #waiting: (() => void) | null = null
  /** The last preparation of a log compaction has failed. */
  #hasFailed = false

  constructor({ store, env, table, records, state, failed }: CompactionParts) {
    this.#store = store
    this.#state = state
    this.#table = table
    this.#records = records
    this.#newJob = () => {
      let awaited = 0
      const whenFree = (go: () => void): void => {
        if (state.ended() !== null) return
        if (!state.isFlushing || awaited >= store.limits.flushesAwaitedMax) return go()
        awaited++
        state.afterFlush(() => whenFree(go))
      }
      return { store, env, whenFree, failed }
    }
  }

  /** Sets the compaction revision that the header contains when the machine is opened. */
  opened(revision: number): void {
    this.#revision = revision
    this.#flushedRevision = revision
  }

  /** The log has compacted the records up to here, or is about to. */
  get upcomingLogBase(): Index {
    return this.#upcomingLogBase
  }

  /** The compaction revision is known for a log that begins after this record. */
  get checkedLogBase(): Index {
    return this.#checkedLogBase
  }

  /** The history no longer needs the records up to here, because of a compact command. */
  get released(): Index {
    return this.#released
  }

  /** The attached log begins after `base`. */
  onLogAttached(base: Index): void {
    this.#baseAtStart = base
    this.#raiseUpcomingLogBase(base)
  }

  #raiseUpcomingLogBase(base: Index): void {
    this.#upcomingLogBase = Math.max(this.#upcomingLogBase, base)
  }

  /**
   * Prepares the compaction of the log up to `base`, which has been flushed. Calls back once the log may be compacted
   * without losing readable history. One call at a time.
   *
   * A flush that runs now does not preserve the values that it replaces, so the rows are read after it. Later flushes
   * know the upcoming log base, and preserve these values themselves.
   */
  prepareLogCompaction(base: Index, isForced: boolean, done: EagerDone): void {
    this.#raiseUpcomingLogBase(base)
    const isRetry = this.#hasFailed
    // What the disk refuses to read may be read in the next attempt.
    const parts = { ...this.#newJob(), records: this.#records, isRetry, passes: isRetry ? isDataLoss : isCorruption }
    const prepared: Done = error => {
      this.#hasFailed = error !== null
      done(error)
    }
    const found = (flushes: FlushesAroundBase): void => {
      this.#updateCompactedRevision(base, flushes)
      // A user who has asked for the compaction has also chosen how much history to keep.
      const laterRevision = isForced ? this.#latestHistoryStart(flushes) : 0
      const shortenHistory = (shortened: EagerDone): void => this.#dropDurablyBefore(laterRevision, shortened)
      preserveBeforeLogCompaction({ ...parts, laterRevision, shortenHistory }, this.#revision, base, prepared)
    }
    this.#look(parts, base, found, prepared)
  }

  /** The latest revision at which the history may begin after this compaction of the log. */
  #latestHistoryStart({ above }: FlushesAroundBase): number {
    if (above === 0) return 0
    return above + Math.floor((this.#table.flushedRevision - above) * expendableShare)
  }

  /** The disk fills: log compaction does not preserve what stood before `revision`, that of the last flush. */
  dropBefore(revision: number): void {
    this.#revision = Math.max(this.#revision, revision)
    this.#table.refuseBelow(this.#revision)
  }

  /**
   * Refuses reads below the last flush, even after a crash.
   * It waits for a running flush, so as not to overwrite its header.
   */
  dropHistory(done: EagerDone): void {
    const reason = this.#state.ended()
    if (reason !== null) return done(reason)
    if (this.#state.isFlushing) return this.#state.afterFlush(() => this.dropHistory(done))
    this.#dropDurablyBefore(this.#table.flushedRevision, done)
  }

  /** Under load, one flush follows on the other. The second of them then writes the revision with its own header. */
  #dropDurablyBefore(revision: number, done: EagerDone): void {
    const reason = this.#state.ended()
    if (reason !== null) return done(reason)
    this.dropBefore(revision)
    if (this.#flushedRevision >= revision) return done(null)
    if (this.#state.isFlushing) return this.#state.afterFlush(() => this.#dropDurablyBefore(revision, done))
    const batch = new RowBatch()
    try {
      const header = readStateHeader(this.#store.get(stateHeaderKey)!)
      batch.put(stateHeaderKey, writeStateHeader({ ...header, compacted: Math.max(header.compacted, revision) }))
    } catch (error) {
      return done(asStrettoError(error))
    }
    this.#store.write(batch, true, done)
  }

  /** The log begins after `base`. */
  onLogCompacted(base: Index): void {
    if (base <= this.#base) return
    this.#raiseUpcomingLogBase(base)
    this.#base = base
    if (!this.#working) this.#begin()
  }

  /**
   * A flush has written a header with the compaction revision `revision`. `requested`: revision of the last compact
   * command, 0 for none.
   */
  onFlushed(revision: number, requested: number): void {
    this.#flushedRevision = revision
    this.#revision = Math.max(this.#revision, revision)
    if (requested > this.#requestedCompaction && revision >= requested) this.#release(requested)
    const waiting = this.#flushedRevision >= this.#revision ? this.#waiting : null
    if (waiting === null) return
    this.#waiting = null
    waiting()
  }

  #begin(): void {
    this.#working = true
    const base = this.#base
    const job = this.#newJob()
    this.#look(
      job,
      base,
      found => {
        this.#updateCompactedRevision(base, found)
        const sweep = (): void => this.#sweep(job, found)
        if (this.#flushedRevision < this.#revision) this.#waiting = sweep
        else if (this.#wasSweptBeforeStart(found)) this.#end(base)
        else sweep()
      },
      () => (this.#working = false)
    )
  }

  #end(base: Index): void {
    this.#working = false
    if (this.#base > base) this.#begin()
  }

  /** A sweep reads the whole history, which a start must not. Rows that it misses go with the next compaction. */
  #wasSweptBeforeStart({ base, hasEarlier }: FlushesAroundBase): boolean {
    if (base !== this.#baseAtStart || hasEarlier) return false
    try {
      return this.#store.estimateBytes(historyRange) > sweptAtStartBytesMax
    } catch (error) {
      // The sweep deals with what cannot be read.
      asStrettoError(error)
      return false
    }
  }

  #updateCompactedRevision(base: Index, { above, below }: FlushesAroundBase): void {
    // No flush at or above the base: all records since the newest flush below it have changed nothing.
    this.#revision = Math.max(this.#revision, above === 0 ? below : above)
    this.#checkedLogBase = Math.max(this.#checkedLogBase, base)
    this.#table.refuseBelow(this.#revision)
  }

  /** Finds the flushes around the base. */
  #look(parts: RowSweepParts, base: Index, found: (found: FlushesAroundBase) => void, failed: EagerDone): void {
    let below = 0
    let above = 0
    let count = 0
    const look = (key: Buffer, row: Buffer): boolean | 'stop' => {
      const index = indexOfFlushRow(key, row)
      const revision = revisionOfFlushRow(key)
      if (index !== null && index <= base) {
        below = revision
        count++
      }
      if (index !== null && index >= base) above = revision
      return above > 0 && 'stop'
    }
    sweepRows(parts, allFlushRows, look, error => {
      if (error === null) found({ base, below, above, hasEarlier: count > 1 })
      else failed(error)
    })
  }

  /** Finds the last flush at or below `revision`: the history does not need the records that it contains. */
  #release(revision: number): void {
    this.#requestedCompaction = revision
    let released: Index = 0
    const look = (key: Buffer, row: Buffer): boolean => {
      released = indexOfFlushRow(key, row) ?? released
      return false
    }
    sweepRows(this.#newJob(), flushRowsUpTo(revision), look, error => {
      if (error === null) this.#released = Math.max(this.#released, released)
      // The next flush tries again.
      else this.#requestedCompaction = 0
    })
  }

  /** Deletes a history row once all its versions had been replaced by the flushed compaction revision. */
  #sweep(job: RowSweepParts, { base, below }: FlushesAroundBase): void {
    const flushed = this.#flushedRevision
    const isCompacted = (key: Buffer): boolean => revisionOfHistory(key) <= flushed
    const sweeps: Sweep[] = [[effectsUpTo(base)], [historyRange, isCompacted], [flushRowsBelow(below)]]
    this.#sweepAll(job, sweeps, () => this.#freeSpace(job, () => this.#end(base)))
  }

  /** Merges free the space of rows whose deletion is durable. Without this, that would wait for the next flush. */
  #freeSpace({ store, whenFree, failed }: RowSweepParts, done: () => void): void {
    whenFree(() => store.write(new RowBatch(), true, error => (error === null ? done() : failed(error))))
  }

  /** Runs the sweeps one after the other. A failed read ends them until the log base rises again. */
  #sweepAll(job: RowSweepParts, sweeps: readonly Sweep[], done: () => void): void {
    const [sweep, ...others] = sweeps
    if (sweep === undefined) return done()
    const [range, isCompacted = () => true] = sweep
    sweepRows(job, range, isCompacted, error => {
      if (error === null) this.#sweepAll(job, others, done)
      else this.#working = false
    })
  }
}
