// Writes the changes of the log to LevelDB in order. Changes that arrive during a sync form the next batch.
import type { Done, Env } from '../../base/env.ts'
import { type ChainedLogId, compareLogIds, type HardState, type Index } from '../../raft/types.ts'
import { untrusted } from './integrity.ts'
import { type Level, type LevelOperation, synced, writeBatch } from './leveldb.ts'
import type { MetadataStore } from './metadata/metadata-store.ts'

/** A change that is not yet durable. */
interface LogChange {
  readonly operations: LevelOperation[]
  readonly hardState: HardState | null
  /** The new end after a truncation, else null: the last acknowledged log id must not be above it meanwhile. */
  readonly cut: ChainedLogId | null
  /** The end of the log after this change. */
  readonly tail: ChainedLogId
  readonly markIntact: boolean
  readonly done: Done
}

interface BatchWriterParts {
  readonly level: Level
  readonly metadata: MetadataStore
  readonly env: Env
  /** Called when the log is durable up to this index, before the changes are answered. */
  readonly written: (durable: Index) => void
  readonly failed: (error: Error) => void
  /** Called when no change is left. */
  readonly idle: () => void
}

/** Group commit for the log: one synced batch is in progress at a time. */
export class BatchWriter {
  readonly #parts: BatchWriterParts
  #logIntact = false
  #waiting: LogChange[] = []
  #running: readonly LogChange[] | null = null
  #stopped = false

  constructor(parts: BatchWriterParts) {
    this.#parts = parts
  }

  /** The log has been opened and ends at `tail`. */
  opened(logIntact: boolean, tail: ChainedLogId): void {
    this.#logIntact = logIntact
    // An intact log is acknowledged up to its end. A corrupt one keeps the old log id, which proves the corruption.
    if (logIntact) this.#parts.metadata.recordAcknowledged(tail)
  }

  get isEmpty(): boolean {
    return this.#running === null && this.#waiting.length === 0
  }

  add(change: LogChange): void {
    this.#waiting.push(change)
    this.#pump()
  }

  /** Writes nothing more, and gives the changes that are not answered. */
  stop(): readonly LogChange[] {
    const changes = [...(this.#running ?? []), ...this.#waiting]
    this.#stopped = true
    this.#running = null
    this.#waiting = []
    return changes
  }

  /** Writes all waiting changes as one batch. Metadata is saved first, so that it never contradicts the log on disk. */
  #pump(): void {
    if (this.#running !== null || this.#stopped) return
    const { metadata, failed, idle } = this.#parts
    if (this.#waiting.length === 0) return idle()
    const changes = this.#waiting
    this.#waiting = []
    this.#running = changes
    let hardState: HardState | null = null
    let low: ChainedLogId | null = null
    for (const change of changes) {
      hardState = change.hardState ?? hardState
      if (change.cut !== null && (low === null || change.cut.index < low.index)) low = change.cut
    }
    const lowers = low !== null && this.#logIntact && low.index < metadata.metadata.acknowledged.index
    if (hardState === null && !lowers) return this.#writeBatch(changes)
    const update = { ...(hardState !== null && { hardState }), ...(lowers && { acknowledged: low! }) }
    metadata.save(update, error => {
      if (error) failed(error)
      else this.#writeBatch(changes)
    })
  }

  #writeBatch(changes: readonly LogChange[]): void {
    const { level, env, failed } = this.#parts
    const operations = changes.length === 1 ? changes[0]!.operations : changes.flatMap(change => change.operations)
    const written = (): void => {
      if (this.#logIntact || !changes.some(change => change.markIntact)) this.#written(changes)
      else this.#markIntact(changes)
    }
    if (operations.length === 0) return env.defer(written)
    writeBatch(level, operations, synced, error => {
      if (error) failed(error)
      else written()
    })
  }

  /** The next start must trust the log, too: perhaps no leader is left that could complete it once more. */
  #markIntact(changes: readonly LogChange[]): void {
    if (this.#stopped) return
    const { metadata, failed } = this.#parts
    metadata.save({ acknowledged: changes.at(-1)!.tail }, error => {
      if (error) return failed(error)
      this.#logIntact = true
      this.#written(changes)
    })
  }

  #written(changes: readonly LogChange[]): void {
    if (this.#stopped) return
    const { metadata, written } = this.#parts
    this.#running = null
    const { tail } = changes[changes.length - 1]!
    let durable = tail.index
    for (const { cut } of this.#waiting) if (cut !== null) durable = Math.min(durable, cut.index)
    written(durable)
    if (this.#logIntact) metadata.recordAcknowledged(tail)
    else if (compareLogIds(tail, metadata.metadata.acknowledged) >= 0) metadata.recordAcknowledged(untrusted(tail))
    this.#pump()
    for (const change of changes) change.done(null)
  }
}
