// Copies values from the log into their history rows, in the background, before the log is compacted. This is needed
// for versions that were current at the compaction revision and have been replaced since.
//
// If an application keeps overwriting large values, that is a copy of nearly the whole state at each compaction. But
// most of those versions were then replaced soon after the compaction revision, so only the oldest part of the history
// needs them. `isShorteningWorthwhile` decides when that part is given up instead.
import { isBytes } from '../../../base/bytes.ts'
import type { EagerDone } from '../../../base/env.ts'
import { isCorruption } from '../../../base/errors/error-causes.ts'
import { asStrettoError } from '../../../base/errors/errors.ts'
import { inTurns } from '../../../base/in-turns.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import type { Index } from '../../../raft/types.ts'
import { RowBatch } from '../../../storage/lsm/batch.ts'
import type { ReadErrorTest } from '../../../storage/lsm/table-cursor.ts'
import type { StateLimits } from '../../../storage/rows/limits.ts'
import {
  fieldsPerVersion,
  historyRange,
  type RowRange,
  revisionOfHistory,
  writePacked
} from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import { type RowSweepParts, sweepRows } from '../table/row-sweep.ts'
import type { Version } from '../table/version.ts'
import { historyKeyText, lacksValue, newestUpTo, readHistory, versionFrom } from './history-rows.ts'
import { byLogPosition, type RecordReader } from './record-reader.ts'

/** The number of values from which their mean size is estimated. */
const sampleSize = 32

interface PreserveParts extends RowSweepParts {
  readonly records: RecordReader
  readonly passes: ReadErrorTest
  /** The last call has failed, so this one skips values that cannot be read. */
  readonly isRetry: boolean
  /** The history may be shortened so that it begins at this revision; 0 if it must be kept. */
  readonly laterRevision: number
  /** Makes `laterRevision` the compaction revision, durably. */
  readonly shortenHistory: (done: EagerDone) => void
}

/** A history row, and the version in it whose value has to be preserved. */
interface ValueToPreserve {
  readonly rowKey: Buffer
  readonly version: Version
  /** The revision of the write that has replaced the version. */
  readonly replacedAt: number
}

/** History is worth more than a little work, so it is given up only to save most copies, and many bytes. */
function isShorteningWorthwhile(copies: number, saved: number, valueBytes: number, limits: StateLimits): boolean {
  return saved > copies / 2 && saved * valueBytes >= limits.savedCopyBytesMin
}

/**
 * Preserves the values of all replaced versions that were current at `revision` and were written by a record up
 * to `base`. Calls `done` once everything is durable. If the disk refuses to read a value, the call fails, since
 * it may be read later. Values that are corrupt, or still cannot be read in a retry, are skipped: later reads
 * report them as compacted.
 */
export function preserveBeforeLogCompaction(
  parts: PreserveParts,
  revision: number,
  base: Index,
  done: EagerDone
): void {
  new ValuePreserver(parts, revision, base, done).run(historyRange)
}

class ValuePreserver {
  readonly #parts: PreserveParts
  #revision: number
  readonly #base: Index
  readonly #done: EagerDone

  constructor(parts: PreserveParts, revision: number, base: Index, done: EagerDone) {
    this.#parts = parts
    this.#revision = revision
    this.#base = base
    this.#done = done
  }

  run(range: RowRange): void {
    const { preservedVersionsMax } = this.#parts.store.limits
    const wanted: ValueToPreserve[] = []
    const find = (rowKey: Buffer, row: Buffer): false | 'stop' => {
      const found = this.#wantedOf(rowKey, row)
      if (found !== null) wanted.push(found)
      return wanted.length === preservedVersionsMax && 'stop'
    }
    sweepRows(this.#parts, range, find, error => {
      if (error !== null) return this.#done(error)
      const last = wanted.length === preservedVersionsMax ? wanted.at(-1)! : null
      wanted.sort((a, b) => byLogPosition(a.version, b.version))
      this.#shortenAndPreserve(wanted, () => {
        if (last === null) this.#sync()
        else this.run({ from: Buffer.concat([last.rowKey, Buffer.alloc(1)]), to: range.to })
      })
    })
  }

  #wantedOf(rowKey: Uint8Array, row: Uint8Array): ValueToPreserve | null {
    if (revisionOfHistory(rowKey) <= this.#revision) return null
    try {
      const fields = readHistory(rowKey, row)
      const at = newestUpTo(fields, this.#revision)
      if (at === -1) return null
      const version = versionFrom(historyKeyText(rowKey), fields, at)
      if (!lacksValue(version) || version.index > this.#base) return null
      const replacedAt = (fields[at + fieldsPerVersion] as number | undefined) ?? revisionOfHistory(rowKey)
      return { rowKey: Buffer.from(rowKey), version, replacedAt }
    } catch (error) {
      // A later read of this row reports the corruption.
      asStrettoError(error)
      return null
    }
  }

  /** Shortens the history if that is worthwhile, and preserves the values that it still needs. */
  #shortenAndPreserve(wanted: readonly ValueToPreserve[], done: () => void): void {
    const { laterRevision, shortenHistory, store } = this.#parts
    const saved = wanted.filter(({ replacedAt }) => replacedAt <= laterRevision)
    this.#estimateValueBytes(saved, valueBytes => {
      if (!isShorteningWorthwhile(wanted.length, saved.length, valueBytes, store.limits))
        return this.#preserve(wanted, done)
      this.#revision = laterRevision
      const needed = wanted.filter(({ replacedAt }) => replacedAt > laterRevision)
      shortenHistory(error => (error === null ? this.#preserve(needed, done) : this.#done(error)))
    })
  }

  /** History rows do not have the sizes of values, so a sample is read. Unreadable values count as empty. */
  #estimateValueBytes(values: readonly ValueToPreserve[], done: (meanBytes: number) => void): void {
    if (values.length === 0) return done(0)
    const step = Math.ceil(values.length / sampleSize)
    const sample = values.filter((_, at) => at % step === 0).map(({ version }) => version.copy())
    let bytes = 0
    const measure = (version: Version): boolean => {
      bytes += Math.max(0, version.length)
      version.dropValue()
      return true
    }
    this.#parts.records.loadValues(sample, measure, () => this.#parts.whenFree(() => done(bytes / sample.length)))
  }

  /** `wanted` is in the order of the records. */
  #preserve(wanted: readonly ValueToPreserve[], done: () => void): void {
    if (wanted.length === 0) return done()
    let taken = 0
    let bytes = 0
    const { records, isRetry, store } = this.#parts
    const take = (version: Version): boolean => {
      taken++
      bytes += Math.max(0, version.length)
      return bytes < store.limits.preservedBytesMax
    }
    const versions = wanted.map(({ version }) => version)
    records.loadValues(versions, take, error => {
      // A corrupt log is not a corrupt state, so the log reader wraps the corruption.
      if (error !== null && !isCorruption(error) && !isCorruption(error.cause) && !isRetry) return this.#done(error)
      const found = wanted.slice(0, taken).filter(({ version }) => !lacksValue(version))
      const rest = wanted.slice(error === null ? taken : taken + 1)
      const { whenFree } = this.#parts
      whenFree(() => this.#write(found, () => whenFree(() => this.#preserve(rest, done))))
    })
  }

  #write(found: readonly ValueToPreserve[], done: () => void): void {
    const { store, env, passes, failed } = this.#parts
    const batch = new RowBatch()
    let next = 0
    const add = (): boolean => {
      const wanted = found[next++]
      if (wanted === undefined) return false
      const { rowKey, version } = wanted
      const row = readableRow(store, rowKey, passes)
      if (row !== undefined) batch.put(rowKey, withValue(rowKey, row, version))
      // The list of versions lives until the end of the pass, and must not collect all values in memory.
      version.dropValue()
      return true
    }
    inTurns(env, add, error => {
      if (error !== null) return this.#done(error)
      store.write(batch, false, error => (error === null ? done() : failed(error)))
    })
  }

  #sync(): void {
    const { store, failed } = this.#parts
    store.write(new RowBatch(), true, error => (error === null ? this.#done(null) : failed(error)))
  }
}

/** Undefined also for a lost row: a later read of it reports the corruption. */
function readableRow(store: RowStore, rowKey: Buffer, passes: ReadErrorTest): Buffer | undefined {
  try {
    return store.get(rowKey)
  } catch (error) {
    if (passes(error)) return undefined
    throw error
  }
}

/** The row with the value in it. Values preserved for earlier compactions are dropped. */
function withValue(rowKey: Uint8Array, row: Uint8Array, version: Version): Uint8Array {
  const fields = readHistory(rowKey, row)
  const at = newestUpTo(fields, version.modRevision)
  const changed = fields.map((field, position): MsgpackValue => (position < at && isBytes(field) ? 0 : field))
  changed[at + 4] = version.value
  return writePacked(rowKey, changed)
}
