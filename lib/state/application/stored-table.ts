// The rows of an application's machine, as its methods see them: changes in memory over the rows on disk.

import { copyPooled, isBytes, ownCopy } from '../../base/bytes.ts'
import { isDataLoss } from '../../base/errors/error-causes.ts'
import { asStrettoError, StrettoError } from '../../base/errors/errors.ts'
import { keyBytes, keyText } from '../../protocol/kv/key-text.ts'
import { EmptyRanges } from '../../storage/rows/empty-ranges.ts'
import type { CursorRange } from '../../storage/rows/merging-cursor.ts'
import { crcBytes, entryKey } from '../../storage/rows/row-format.ts'
import type { RowStore } from '../../storage/rows/row-store.ts'
import { mixHash } from '../state-hash.ts'
import { type ChangedRow, ChangedRows } from './changed-rows.ts'
import { FailedRead, IncompleteRead, InterruptedRead } from './incomplete-read.ts'
import { type RowForm, RowIterator } from './row-iterator.ts'
import type { Table, TableRange, TableView } from './table-machine.ts'

/** A row key has a u16 length, with the prefix. */
const keyBytesMax = 32_768
const valueBytesMax = 67_108_864
/** In the first turn of a call, a range spends at most this many looks on deleted rows: about 4 ms. */
const looksPerTurn = 64
/** Each turn passes more, by this part of the first: a call ends even if `EmptyRanges` cannot hold what it passes. */
const growthPerTurn = 1 / 64

/** Implements the `Table` and the `TableView` that a machine with tables receives. */
export class StoredTable {
  /** The writable table that `apply` receives. */
  readonly writable: Table
  /** The read-only view that `query` receives. */
  readonly view: TableView
  /** Why a read has failed, if data may be lost. */
  corruption: StrettoError | null = null
  readonly #store: RowStore
  readonly #emptyRanges: EmptyRanges
  #active: ChangedRows
  #frozen: ChangedRows | null = null
  /** Newest first. */
  #memtables: readonly ChangedRows[]
  readonly #find = (key: string): ChangedRow | undefined => this.#active.keys.get(key) ?? this.#frozen?.keys.get(key)
  #digest = 0
  /** Number of keys that may have been created so far: the revision of `EmptyRanges`. */
  #created = 0
  /** The iterators of the current call. */
  #iterators: RowIterator[] = []
  /** The call of the machine that may use the rows. */
  #use: 'apply' | 'query' | null = null
  /**
   * The first read of the current call that has failed: its result does not count, even if the machine
   * has caught the error.
   */
  #fault: IncompleteRead | null = null
  /** How often the current command has been interrupted. */
  #interruptions = 0
  /** The number of deleted rows that a range of the current call may skip in one turn. */
  #passedMax = 0

  constructor(store: RowStore) {
    const { limits } = store
    this.#store = store
    this.#emptyRanges = new EmptyRanges(limits)
    this.#active = new ChangedRows(limits)
    this.#memtables = [this.#active]
    const get: TableView['get'] = key => this.#get(key)
    const range: TableView['range'] = options => this.#range(options)
    this.view = { get, range }
    this.writable = {
      get,
      range,
      put: (key, value) => this.#put(key, bytesOf(value, 'a value', valueBytesMax)),
      delete: key => this.#put(key, null)
    }
  }

  /** Size of the memtable that takes the changes. */
  get activeBytes(): number {
    return this.#active.bytes
  }

  get unflushedBytes(): number {
    return this.#active.bytes + (this.#frozen?.bytes ?? 0)
  }

  /** A hash of the changes since the last call. */
  takeDigest(): number {
    const digest = this.#digest
    this.#digest = 0
    return digest
  }

  /** The changes of `apply` remain if it returns. @throws IncompleteRead */
  change<Answer>(apply: () => Answer): Answer {
    const digest = this.#digest
    this.#active.begin()
    try {
      const answer = this.#during('apply', apply, this.#interruptions)
      this.#interruptions = 0
      return answer
    } catch (error) {
      this.#interruptions = error instanceof InterruptedRead ? this.#interruptions + 1 : 0
      // A range without the key may have been found empty.
      for (const key of this.#active.undo()) this.#emptyRanges.created(key, ++this.#created)
      this.#digest = digest
      throw error
    }
  }

  /**
   * Runs a query. `interruptions` counts its interrupted runs, and is Infinity if it must finish in this turn.
   * @throws StrettoError if a row cannot be read; InterruptedRead if the query needs another turn
   */
  read<Answer>(query: () => Answer, interruptions: number): Answer {
    try {
      return this.#during('query', query, interruptions)
    } catch (error) {
      throw error instanceof FailedRead ? error.error : error
    }
  }

  /** The changes so far, which are to be flushed. */
  freeze(): ChangedRows {
    this.#frozen = this.#active
    this.#active = new ChangedRows(this.#store.limits)
    this.#memtables = [this.#active, this.#frozen]
    return this.#frozen
  }

  /** The frozen changes are on disk. */
  flushed(): void {
    this.#frozen = null
    this.#memtables = [this.#active]
  }

  #during<Answer>(use: 'apply' | 'query', call: () => Answer, interruptions: number): Answer {
    this.#use = use
    this.#passedMax = looksPerTurn * this.#store.limits.passedPerLook * (1 + interruptions * growthPerTurn)
    this.#fault = null
    try {
      const answer = call()
      if (this.#fault !== null) throw this.#fault
      return answer
    } catch (error) {
      throw this.#fault ?? error
    } finally {
      this.#use = null
      for (const rows of this.#iterators) rows.expire()
      this.#iterators = []
    }
  }

  #get(key: Uint8Array): Uint8Array | null {
    this.#checkUse()
    const value = this.borrow(keyText(bytesOf(key, 'a key', keyBytesMax)))
    return value && ownCopy(value)
  }

  /** Like `view.get`, for a key as text. The value is not a copy, so it must not reach the application. */
  borrow(text: string): Buffer | null {
    this.#checkUse()
    const changed = this.#find(text)
    if (changed !== undefined) return changed.deleted ? null : changed.value
    try {
      const row = this.#store.get(entryKey(text), true)
      return row === undefined ? null : row.subarray(0, row.length - crcBytes)
    } catch (error) {
      throw this.#failed(error)
    }
  }

  #range({
    start,
    end,
    reverse = false,
    limit = Number.POSITIVE_INFINITY
  }: TableRange = {}): Iterable<readonly [Uint8Array, Uint8Array]> {
    this.#checkUse()
    const from = start === undefined ? new Uint8Array(0) : copyPooled(bytesOf(start, 'start', keyBytesMax))
    const to = end === undefined ? null : copyPooled(bytesOf(end, 'end', keyBytesMax))
    if (typeof limit !== 'number' || Number.isNaN(limit) || limit < 0)
      throw new StrettoError('BAD_REQUEST', `limit is ${String(limit)}, and must be a number of rows`)
    return { [Symbol.iterator]: () => this.iterate({ from, to, reverse, keysOnly: false }, limit, copiedRow) }
  }

  /** Like `view.range`, but `form` decides whether a row is copied. */
  iterate<Row>(range: CursorRange, limit: number, form: RowForm<Row>): RowIterator<Row> {
    this.#checkUse()
    const rows = new RowIterator({
      form,
      store: this.#store,
      emptyRanges: this.#emptyRanges,
      view: { revision: this.#created, memtables: this.#memtables, find: this.#find },
      range,
      limit,
      passedMax: this.#passedMax,
      failed: error => this.#failed(error)
    })
    this.#iterators.push(rows)
    return rows
  }

  #put(key: Uint8Array, value: Uint8Array | null): void {
    if (this.#use !== 'apply') throw new Error('the rows can be changed only until apply returns')
    const bytes = bytesOf(key, 'a key', keyBytesMax)
    const text = keyText(bytes)
    const { row, before } = this.#active.put(text, bytes, value)
    this.#digest = mixHash(mixHash(this.#digest, row.crc), value?.length ?? -1)
    if (value !== null && (before === undefined || before.deleted)) this.#emptyRanges.created(text, ++this.#created)
    if (before === undefined) for (const rows of this.#iterators) rows.added(text)
  }

  #checkUse(): void {
    if (this.#use === null) throw new Error('the rows can be read only until apply or query returns')
  }

  #failed(error: unknown): IncompleteRead {
    if (isDataLoss(error)) this.corruption ??= error
    this.#fault ??= error instanceof IncompleteRead ? error : new FailedRead(asStrettoError(error))
    return this.#fault
  }
}

function copiedRow(key: string, value: Buffer): readonly [Uint8Array, Uint8Array] {
  return [ownCopy(keyBytes(key)), ownCopy(value)]
}

/** @throws StrettoError */
function bytesOf(value: unknown, what: string, bytesMax: number): Uint8Array {
  if (!isBytes(value))
    throw new StrettoError('BAD_REQUEST', `${what} of the table must be bytes, such as Buffer.from('text')`)
  if (value.length <= bytesMax) return value
  throw new StrettoError('TOO_LARGE', `${what} of the table has ${value.length} bytes; at most ${bytesMax} are allowed`)
}
