// LevelDB in virtual time: the interface of the log to a simulated database, with delays and errors.
import type { ChainedBatch, Level, LevelOperation, LevelRange, LevelWrite } from '../../storage/log/leveldb.ts'
import { latinTextOf } from '../latin-text.ts'
import type { DriveAccess } from './disk-settings.ts'
import type { DatabaseRows, DatabaseWrite, Row, SimDatabase, Write } from './sim-database.ts'
import { VirtualPromise } from './virtual-promise.ts'

interface SimLevelParts extends DriveAccess {
  readonly database: SimDatabase
  /** The maximum number of rows that a cursor returns in one step. */
  readonly rowsMax: number
}

interface Waiting {
  readonly write: Write
  readonly sync: boolean
  readonly answer: VirtualPromise<void>
}

/** One process's handle to a `SimDatabase`. */
export class SimLevel implements Level {
  readonly #parts: SimLevelParts
  #open = false
  /** Writes wait here and run one after the other. */
  #writes: Waiting[] = []
  #reading = 0
  #closing: VirtualPromise<void> | null = null

  constructor(parts: SimLevelParts) {
    this.#parts = parts
  }

  get status(): Level['status'] {
    if (this.#closing !== null) return 'closing'
    return this.#open ? 'open' : 'closed'
  }

  /** Succeeds if the database is open already. */
  open(): VirtualPromise<void> {
    const { database, drive, env } = this.#parts
    const answer = new VirtualPromise<void>()
    drive.later(env, drive.syncMs, () => {
      if (this.#open) return answer.resolve()
      const cause = this.#openError()
      if (cause !== null) {
        const code = 'LEVEL_DATABASE_NOT_OPEN'
        return answer.reject(Object.assign(new Error('Database failed to open', { cause }), { code }))
      }
      database.open(this)
      this.#open = true
      answer.resolve()
    })
    return answer
  }

  /** Opening needs disk space and may fail on a full disk. */
  #openError(): Error | null {
    const { database, drive } = this.#parts
    if (database.openedBy !== null) {
      return Object.assign(new Error('IO error: lock: already held by process'), { code: 'LEVEL_LOCKED' })
    }
    const full = drive.settings.full && drive.random.chance(0.5) ? drive.spaceError() : null
    return inLevel(full ?? drive.ioError())
  }

  /** Waits for the pending operations. Does not sync. */
  close(): VirtualPromise<void> {
    if (this.#closing !== null) return this.#closing
    const answer = new VirtualPromise<void>()
    this.#closing = answer
    this.#closeWhenIdle()
    return answer
  }

  #closeWhenIdle(): void {
    const answer = this.#closing
    if (answer === null || this.#writes.length > 0 || this.#reading > 0) return
    const { database, drive, env } = this.#parts
    drive.later(env, drive.writeMs, () => {
      if (this.#closing !== answer) return
      this.#open = false
      if (database.openedBy === this) database.openedBy = null
      this.#closing = null
      answer.resolve()
    })
  }

  get(key: Uint8Array): VirtualPromise<Uint8Array | undefined> {
    const text = latinTextOf(key)
    return this.#read(() => this.#valueOf(text))
  }

  getMany(keys: Uint8Array[]): VirtualPromise<(Uint8Array | undefined)[]> {
    const texts = keys.map(latinTextOf)
    return this.#read(() => texts.map(text => this.#valueOf(text)))
  }

  #valueOf(text: string): Uint8Array | undefined {
    const row = this.#parts.database.seen.get(text)
    return row && new Uint8Array(row.value)
  }

  /** Reads at some time between call and answer, as another thread does. */
  #read<T>(look: () => T): VirtualPromise<T> {
    const early = this.#open && this.#parts.drive.random.chance(0.5) ? { result: look() } : null
    return this.#readLate(() => (early === null ? look() : early.result))
  }

  #readLate<T>(look: () => T): VirtualPromise<T> {
    const { drive, env } = this.#parts
    const answer = new VirtualPromise<T>()
    const ready = this.#open && this.#closing === null
    this.#reading++
    drive.later(env, drive.readMs, () => {
      this.#reading--
      this.#closeWhenIdle()
      if (ready) answer.resolve(look())
      else answer.reject(notOpen())
    })
    return answer
  }

  /** Deleted rows take no space here. */
  compactRange(): VirtualPromise<void> {
    const answer = new VirtualPromise<void>()
    answer.resolve()
    return answer
  }

  batch(): ChainedBatch
  batch(operations: LevelOperation[], options: LevelWrite): VirtualPromise<void>
  batch(operations?: LevelOperation[], options?: LevelWrite): ChainedBatch | VirtualPromise<void> {
    return operations === undefined ? this.#chainedBatch() : this.#write(operations, options)
  }

  #chainedBatch(): ChainedBatch {
    if (this.status !== 'open') throw notOpen()
    const operations: LevelOperation[] = []
    return {
      put: (key, value) => operations.push({ type: 'put', key, value }),
      del: key => operations.push({ type: 'del', key }),
      write: options => this.batch(operations, options)
    }
  }

  /** Like LevelDB, it syncs only on request. */
  #write(operations: LevelOperation[], { sync = false }: Partial<LevelWrite> = {}): VirtualPromise<void> {
    const write = operations.map(operationOf)
    const { database, drive, env, alive, issued } = this.#parts
    const answer = new VirtualPromise<void>()
    if (!alive()) return answer
    if (!this.#open || this.#closing !== null) {
      drive.later(env, drive.writeMs, () => answer.reject(notOpen()))
      return answer
    }
    database.begin(write)
    this.#writes.push({ write, sync, answer })
    if (this.#writes.length === 1) this.#writeNext()
    issued()
    return answer
  }

  #writeNext(): void {
    const next = this.#writes[0]
    if (next === undefined) return this.#closeWhenIdle()
    const { drive, env } = this.#parts
    drive.later(env, next.sync ? drive.syncMs : drive.writeMs, () => {
      const error = this.#put(next)
      this.#writes.shift()
      this.#writeNext()
      if (error === null) next.answer.resolve()
      else next.answer.reject(error)
    })
  }

  /**
   * After a failed append the database stays in use, but may lose later writes at the next opening. After a failed
   * sync, all writes fail.
   */
  #put({ write, sync }: Waiting): Error | null {
    const { database, drive } = this.#parts
    if (database.syncFailed) {
      database.end(write, 'lost', false)
      return new Error('IO error: an earlier sync has failed')
    }
    const append = inLevel(drive.writeError())
    if (append !== null) {
      const misplaced = drive.settings.full || drive.random.chance(0.5)
      database.end(write, misplaced || drive.random.chance(0.5) ? 'lost' : 'hidden', false)
      if (misplaced) database.walCorrupt = true
      return append
    }
    const failed = sync ? inLevel(drive.syncError()) : null
    if (failed !== null) {
      database.syncFailed = true
      database.end(write, drive.random.chance(0.75) ? 'hidden' : 'lost', false)
      return failed
    }
    // Without a sync in between, a new file makes no difference.
    if (sync && database.hasUnsynced && drive.random.chance(0.5)) database.beginFile()
    database.end(write, 'done', sync)
    return null
  }

  keys(range: LevelRange): SimCursor<Uint8Array> {
    return this.#cursor(range, row => new Uint8Array(row.key))
  }

  iterator(range: LevelRange): SimCursor<[Uint8Array, Uint8Array]> {
    return this.#cursor(range, row => [new Uint8Array(row.key), new Uint8Array(row.value)])
  }

  #cursor<T>({ gte, lt, limit, reverse, highWaterMarkBytes }: LevelRange, give: (row: Row) => T): SimCursor<T> {
    const rows = rowsIn(this.#parts.database.seen.clone(), latinTextOf(gte), latinTextOf(lt))
    return new SimCursor({
      rows: reverse === true ? [...rows].toReversed().values() : rows,
      limit: limit ?? Number.POSITIVE_INFINITY,
      bytesMax: highWaterMarkBytes,
      rowsMax: this.#parts.rowsMax,
      give,
      read: look => this.#readLate(look)
    })
  }
}

/** Copies the bytes, because the caller may reuse them. */
function operationOf(operation: LevelOperation): DatabaseWrite {
  const { key } = operation
  return {
    text: latinTextOf(key),
    key: new Uint8Array(key),
    value: operation.type === 'put' ? new Uint8Array(operation.value) : null
  }
}

/** A system error in the form in which LevelDB reports it. */
function inLevel(error: Error | null): Error | null {
  return error && Object.assign(new Error(`IO error: ${error.message}`), { code: 'LEVEL_IO_ERROR' })
}

function notOpen(): Error {
  return Object.assign(new Error('Database is not open'), { code: 'LEVEL_DATABASE_NOT_OPEN' })
}

interface CursorParts<T> {
  readonly rows: Iterator<Row>
  readonly limit: number
  /** Limit of one answer in bytes; 16 KiB if absent, as in LevelDB. */
  readonly bytesMax: number | undefined
  /** Limit of one answer in rows. */
  readonly rowsMax: number
  readonly give: (row: Row) => T
  /** Delays the read by the time that the disk takes. */
  readonly read: <R>(look: () => R) => VirtualPromise<R>
}

const bytesMaxDefault = 16_384

/** A cursor over a snapshot of a simulated database. */
class SimCursor<T> {
  readonly #parts: CursorParts<T>
  #left: number
  #closed = false

  constructor(parts: CursorParts<T>) {
    this.#parts = parts
    this.#left = parts.limit
  }

  /** Returns up to `size` rows, and none only at the end. */
  nextv(size: number): VirtualPromise<T[]> {
    return this.#parts.read(() =>
      this.#take(Math.min(size, this.#parts.rowsMax), this.#parts.bytesMax ?? bytesMaxDefault)
    )
  }

  all(): VirtualPromise<T[]> {
    return this.#parts.read(() => this.#take(Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY))
  }

  close(): VirtualPromise<void> {
    return this.#parts.read(() => {
      this.#closed = true
    })
  }

  #take(size: number, bytesMax: number): T[] {
    const { rows, give } = this.#parts
    const taken: T[] = []
    let bytes = 0
    while (!this.#closed && taken.length < size && this.#left > 0 && bytes <= bytesMax) {
      const next = rows.next()
      if (next.done === true) break
      bytes += next.value.key.length + next.value.value.length
      this.#left--
      taken.push(give(next.value))
    }
    return taken
  }
}

/** The rows from `gte` to `lt`, exclusive. `rows` must not change meanwhile. */
function* rowsIn(rows: DatabaseRows, gte: string, lt: string): Generator<Row, void> {
  if (rows.size === 0) return
  for (const [text, row] of rows.entries(gte)) {
    if (text >= lt) return
    yield row
  }
}
