// Collects the history of the last blocks before a snapshot. With it, the receiver has the same rows as a node that has
// compacted its log up to the first of these blocks.
//
// The work depends on the blocks alone, not on the length of the history: the records name the keys that have changed,
// and only the rows of those keys are read.
import type { EagerDone, Env } from '../../../base/env.ts'
import { StrettoError } from '../../../base/errors/errors.ts'
import { inTurns } from '../../../base/in-turns.ts'
import { recordOffsets } from '../../../protocol/block.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import { isCommandKind, recordOffset } from '../../../protocol/record.ts'
import { type Block, endOfBlock, type Index, type LogId, lastIndexOf } from '../../../raft/types.ts'
import {
  effectsKey,
  fieldsPerVersion,
  flushRowKey,
  type RowPair,
  revisionOfHistory,
  writeFlushRow,
  writePacked
} from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import { writeSnapshotHistory } from '../../../storage/rows/snapshot-history.ts'
import type { RecentHistory, RecentHistoryRequest } from '../../../storage/snapshot.ts'
import { type EffectList, isChangeList, type RecordedChange, readEffects } from '../table/effects-row.ts'
import type { StateTable } from '../table/state-table.ts'
import type { Version } from '../table/version.ts'
import { historyRowsAfter, lacksValue, newestUpTo, readHistory, versionFrom } from './history-rows.ts'
import { byLogPosition, commandsOf, keyOfChange, type RecordReader } from './record-reader.ts'

interface RecentHistoryParts {
  readonly store: RowStore
  readonly env: Env
  readonly table: StateTable
  readonly records: RecordReader
}

/** A history row whose first version has its value in a record that the receiver does not get. */
interface IncompleteRow {
  readonly rowKey: Buffer
  readonly fields: MsgpackValue[]
}

/** The memory of a row beside its bytes. */
const rowOverheadBytes = 200
const nothing: RecentHistory = { blocks: 0, bytes: new Uint8Array(0) }

/**
 * @param revision - That of the snapshot. If the history of all blocks is too large, the later half is tried.
 */
export function collectRecentHistory(
  parts: RecentHistoryParts,
  revision: number,
  request: RecentHistoryRequest,
  done: EagerDone<RecentHistory>
): void {
  new HistoryCollector(parts, revision, request).run((error, history) => {
    const { blocks } = request
    if (!(error instanceof StrettoError) || error.code !== 'TOO_LARGE' || blocks.length === 0)
      return done(error, history)
    const half = Math.ceil(blocks.length / 2)
    const later = { ...request, base: endOfBlock(blocks[half - 1]!), blocks: blocks.slice(half) }
    // Each attempt may read the same large row of effects, so it gets a turn of its own.
    parts.env.defer(() => collectRecentHistory(parts, revision, later, done))
  })
}

class HistoryCollector {
  readonly #parts: RecentHistoryParts
  readonly #request: RecentHistoryRequest
  readonly #lastRevision: number
  readonly #logBase: Index
  /** The blocks from this one on are taken, and the revision before it. */
  #first: number
  #revision: number
  readonly #keys = new Set<string>()
  readonly #rows: RowPair[] = []
  readonly #incomplete = new Map<Version, IncompleteRow>()
  #bytes = 0

  constructor(parts: RecentHistoryParts, revision: number, request: RecentHistoryRequest) {
    this.#parts = parts
    this.#request = request
    this.#lastRevision = this.#revision = revision
    this.#logBase = parts.records.base
    this.#first = request.blocks.length
  }

  run(done: EagerDone<RecentHistory>): void {
    const steps = this.#steps()
    const step = (): boolean => steps.next().done !== true
    inTurns(this.#parts.env, step, error => {
      if (error !== null) return done(error, nothing)
      this.#loadValues(error => {
        const fault = error ?? this.#compactedMeanwhile()
        done(fault, fault === null ? this.#finish() : nothing)
      })
    })
  }

  get #base(): LogId {
    const { base, blocks } = this.#request
    return this.#first === 0 ? base : endOfBlock(blocks[this.#first - 1]!)
  }

  *#steps(): Generator<undefined, void> {
    while (this.#first > 0 && this.#takeBlock(this.#request.blocks[this.#first - 1]!)) {
      this.#first--
      yield
    }
    for (const key of this.#keys) yield* this.#takeRowsOf(key)
  }

  /** False if this node no longer has the history before the block. */
  #takeBlock(block: Block): boolean {
    const { store, table } = this.#parts
    const offsets = recordOffsets(block)
    const rows: RowPair[] = []
    const revisions: Iterable<RecordedChange>[] = []
    for (let index = block.first; index <= lastIndexOf(block); index++) {
      const rowKey = effectsKey(index)
      const row = store.get(rowKey)
      if (row !== undefined) rows.push([rowKey, row])
      const effects = row && readEffects(rowKey, row)
      for (const changes of changesOf(block.bytes, offsets[index - block.first]!, effects)) revisions.push(changes)
    }
    if (this.#revision - revisions.length < table.compacted) return false
    this.#revision -= revisions.length
    for (const [rowKey, row] of rows) this.#add(rowKey, row)
    // The changes are decoded only now that their rows are known not to be too large.
    for (const changes of revisions) for (const change of changes) this.#keys.add(keyOfChange(change))
    return true
  }

  /** Takes the versions of the key from the one that was current at the first revision. */
  *#takeRowsOf(key: string): Generator<undefined, void> {
    const rows = this.#parts.store.rows(historyRowsAfter(key, this.#revision))
    try {
      while (rows.next() && revisionOfHistory(rows.key) <= this.#lastRevision) {
        const rowKey = Buffer.from(rows.key)
        const all = readHistory(rowKey, Buffer.from(rows.value))
        const fields = all.slice(Math.max(0, newestUpTo(all, this.#revision)))
        const oldest = versionFrom(key, fields.slice(0, fieldsPerVersion), 0)
        if (lacksValue(oldest) && oldest.index <= this.#base.index) this.#incomplete.set(oldest, { rowKey, fields })
        else this.#add(rowKey, writePacked(rowKey, fields))
      }
    } finally {
      rows.close()
    }
    yield
  }

  /** A value that this node has lost stays lost: reading it fails with COMPACTED there as it does here. */
  #loadValues(done: EagerDone): void {
    const complete = (version: Version, gone: boolean): boolean => {
      const { rowKey, fields } = this.#incomplete.get(version)!
      this.#add(rowKey, writePacked(rowKey, gone ? fields : fields.with(4, version.value)))
      return true
    }
    this.#parts.records.loadValues([...this.#incomplete.keys()].sort(byLogPosition), complete, done)
  }

  /** @throws StrettoError TOO_LARGE */
  #add(rowKey: Uint8Array, row: Uint8Array): void {
    this.#rows.push([rowKey, row])
    this.#bytes += rowOverheadBytes + rowKey.length + row.length
    if (this.#bytes > this.#request.bytesMax) throw new StrettoError('TOO_LARGE', 'the recent history is too large')
  }

  /** A compaction deletes rows, and moves values from the log into rows that may have been read before. */
  #compactedMeanwhile(): StrettoError | null {
    const { records, table } = this.#parts
    const isWhole = this.#revision >= Math.min(table.compacted, this.#lastRevision)
    if (isWhole && records.base === this.#logBase && records.base <= this.#base.index) return null
    return new StrettoError('COMPACTED', 'the history was compacted while it was read')
  }

  /** A change scan begins at a flush, so the base appears as one. */
  #finish(): RecentHistory {
    const compacted = this.#revision
    const rowKey = flushRowKey(compacted)
    const rows: RowPair[] = [...this.#rows, [rowKey, writeFlushRow(rowKey, this.#base)]]
    return { blocks: this.#request.blocks.length - this.#first, bytes: writeSnapshotHistory({ compacted, rows }) }
  }
}

/** The changed keys of each revision of the record at `at`. Without effects, each command did what it says. */
function* changesOf(
  bytes: Uint8Array,
  at: number,
  effects: EffectList | undefined
): Generator<Iterable<RecordedChange>, void> {
  const commands = isCommandKind(bytes[at + recordOffset.kind]) ? commandsOf(bytes, at) : []
  for (const [number, effect] of (effects ?? commands.map(() => 1)).entries()) {
    const command = commands[number]
    if (isChangeList(effect)) yield effect
    else if (effect !== 0) yield command !== undefined && 'key' in command ? [[command.key]] : []
  }
}
