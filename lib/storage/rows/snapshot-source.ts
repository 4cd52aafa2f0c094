// A snapshot of the state as a byte stream: one pass measures it, then any part of it can be read.
//
// It reads a view taken between two flushes, so it contains exactly the last durable state. History and effects are
// left out: they refer to positions in this node's log, and the log of the receiver begins after the snapshot.
// Therefore the compaction revision in the header is the revision of the snapshot itself.

import { assert } from '../../base/assert.ts'
import { concatBytes } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'
import type { Done, EagerDone, Env } from '../../base/env.ts'
import { asStrettoError, StrettoError } from '../../base/errors/errors.ts'
import { inTurns, type Pace } from '../../base/in-turns.ts'
import type { LogId } from '../../raft/types.ts'
import type { TreeView } from '../lsm/tree.ts'
import type { SnapshotSource } from '../snapshot.ts'
import type { StateLimits } from './limits.ts'
import {
  readStateHeader,
  type StateHeader,
  stateHeaderKey,
  stateRowRanges,
  verifyRow,
  writeStateHeader
} from './row-format.ts'
import { streamEnd, streamHeader, streamRow } from './snapshot-stream.ts'

/** The first pass takes at most a third of the event loop. */
const measuringPace: Pace = { turnMs: 2, restMs: 4 }

const noBytes = new Uint8Array(0)

interface SnapshotParts {
  readonly env: Env
  readonly limits: StateLimits
  /** The reason to stop; null to continue. */
  readonly ended: () => Error | null
}

/** The first row of a page, and its offset in the stream. */
interface Checkpoint {
  readonly offset: number
  readonly key: Buffer
}

/** The result of the first pass. */
interface SnapshotMeasurements {
  readonly header: StateHeader
  /** The stream up to the end of the header row. */
  readonly begin: Uint8Array
  readonly checkpoints: readonly Checkpoint[]
  readonly end: Uint8Array
  readonly size: number
  readonly hash: number
}

/**
 * Takes a snapshot of the state in the view, which it closes; null if nothing has been flushed yet.
 */
export function takeSnapshot(view: TreeView, parts: SnapshotParts, done: EagerDone<RowSnapshotSource | null>): void {
  const fail = (error: Error | null): void => {
    view.close()
    done(error, null)
  }
  let header: StateHeader
  try {
    const row = view.get(stateHeaderKey)
    if (row === undefined) return fail(null)
    header = readStateHeader(row)
  } catch (error) {
    return fail(asStrettoError(error))
  }
  const { env, ended, limits } = parts
  const begin = concatBytes([
    streamHeader,
    streamRow(stateHeaderKey, writeStateHeader({ ...header, compacted: header.revision }))
  ])
  const pages = pagesFrom(view, header, stateHeaderKey, limits.snapshotPageBytes)
  const checkpoints: Checkpoint[] = []
  let size = begin.length
  let hash = crc32(begin)
  let rowCount = 1
  const measure = (): boolean => {
    const page = ended() === null ? pages.next().value : undefined
    if (page === undefined) return false
    const last = checkpoints.at(-1)
    if (last === undefined || size - last.offset >= limits.checkpointBytes)
      checkpoints.push({ offset: size, key: page.firstKey })
    size += page.bytes.length
    hash = crc32(page.bytes, hash)
    rowCount += page.rowCount
    return true
  }
  const measured = (error: Error | null): void => {
    const fault = ended() ?? error
    if (fault !== null) return fail(fault)
    const end = streamEnd(rowCount, hash)
    const whole = { header, begin, checkpoints, end, size: size + end.length, hash: crc32(end, hash) }
    done(null, new RowSnapshotSource(view, parts, whole))
  }
  inTurns(env, measure, measured, measuringPace)
}

class RowSnapshotSource implements SnapshotSource {
  readonly #view: TreeView
  readonly #parts: SnapshotParts
  readonly #measured: SnapshotMeasurements
  /** The stream behind `#chunk`, which begins at offset `#at`. */
  #chunks: Iterator<Uint8Array, void>
  #chunk: Uint8Array = noBytes
  #at = 0
  #reading = false
  /** The error of all further reads. */
  #fault: Error | null = null

  constructor(view: TreeView, parts: SnapshotParts, measured: SnapshotMeasurements) {
    this.#view = view
    this.#parts = parts
    this.#measured = measured
    this.#chunks = this.#chunksFrom(null)
  }

  get last(): LogId {
    return this.#measured.header.applied
  }

  get sidecar(): Uint8Array {
    return this.#measured.header.sidecar
  }

  get size(): number {
    return this.#measured.size
  }

  get hash(): number {
    return this.#measured.hash
  }

  read(offset: number, bytesMax: number, done: Done<Uint8Array>): void {
    assert(!this.#reading, 'one read of a snapshot at a time')
    assert(offset >= 0 && bytesMax > 0, 'a snapshot is read at a valid offset', { offset, bytesMax })
    this.#reading = true
    const { env, ended } = this.#parts
    const end = Math.min(offset + bytesMax, this.size)
    const pieces: Uint8Array[] = []
    let at = offset
    const take = (): boolean => {
      if (at >= end || this.#fault !== null || ended() !== null) return false
      const piece = this.#chunkAt(at).subarray(0, end - at)
      pieces.push(piece)
      at += piece.length
      return true
    }
    const taken = (error: Error | null): void => {
      this.#reading = false
      this.#fault ??= error ?? ended()
      done(this.#fault, this.#fault === null ? concatBytes(pieces) : noBytes)
    }
    env.defer(() => inTurns(env, take, taken))
  }

  close(): void {
    this.#fault ??= new StrettoError('STOPPED', 'the snapshot is closed', { fate: 'not-applied' })
    this.#view.close()
    this.#chunk = noBytes
  }

  /**
   * The stream from `offset` to the end of the chunk that contains it.
   * @throws StrettoError CORRUPT
   */
  #chunkAt(offset: number): Uint8Array {
    if (offset < this.#at || offset > this.#at + this.#chunk.length) {
      const checkpoint = this.#measured.checkpoints.findLast(each => each.offset <= offset) ?? null
      this.#chunks = this.#chunksFrom(checkpoint)
      this.#chunk = noBytes
      this.#at = checkpoint?.offset ?? 0
    }
    while (offset >= this.#at + this.#chunk.length) {
      const next = this.#chunks.next().value
      if (next === undefined) throw new StrettoError('CORRUPT', 'the state has fewer rows than in the first pass')
      this.#at += this.#chunk.length
      this.#chunk = next
    }
    return this.#chunk.subarray(offset - this.#at)
  }

  /** The stream from the checkpoint on, null for its beginning. */
  *#chunksFrom(checkpoint: Checkpoint | null): Generator<Uint8Array, void> {
    const { header, begin, end } = this.#measured
    if (checkpoint === null) yield begin
    const { snapshotPageBytes } = this.#parts.limits
    const pages = pagesFrom(this.#view, header, checkpoint?.key ?? stateHeaderKey, snapshotPageBytes)
    for (const { bytes } of pages) yield bytes
    yield end
  }
}

interface Page {
  readonly firstKey: Buffer
  readonly rowCount: number
  readonly bytes: Uint8Array
}

/**
 * The stream after the header row, from the row `key` on. A page ends with the row that exceeds `pageBytes`.
 * @throws StrettoError CORRUPT if a row is corrupt
 */
function* pagesFrom(view: TreeView, header: StateHeader, key: Buffer, pageBytes: number): Generator<Page, void> {
  let firstKey = key
  let rows: Uint8Array[] = []
  let length = 0
  for (const { from, to } of stateRowRanges(header)) {
    const cursor = view.cursor({ from: Buffer.compare(from, key) < 0 ? key : from, to }, false)
    while (cursor.next()) {
      verifyRow(cursor.key, cursor.value, header.isApplication)
      if (rows.length === 0) firstKey = Buffer.from(cursor.key)
      // A row of the stream has the same bytes as in a table.
      rows.push(cursor.bytes.subarray(cursor.row, cursor.end))
      length += cursor.end - cursor.row
      if (length < pageBytes) continue
      yield { firstKey, rowCount: rows.length, bytes: concatBytes(rows) }
      rows = []
      length = 0
    }
  }
  if (rows.length > 0) yield { firstKey, rowCount: rows.length, bytes: concatBytes(rows) }
}
