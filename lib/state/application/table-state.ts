// What all machines with an application's rows share: the state in sorted tables, its flushes, snapshots and repair.

import type { Done, EagerDone, Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { MachineMark } from '../../base/machine-mark.ts'
import type { LogId } from '../../raft/types.ts'
import type { FileActivity } from '../../storage/file-activity.ts'
import { RowBatch } from '../../storage/lsm/batch.ts'
import { DurableState, openedAt } from '../../storage/rows/durable-state.ts'
import { allRows, entryKey, type StateOwner } from '../../storage/rows/row-format.ts'
import { checkTwice, type RowStore } from '../../storage/rows/row-store.ts'
import { TableErasure } from '../../storage/rows/table-erasure.ts'
import type { SnapshotSink, SnapshotSource } from '../../storage/snapshot.ts'
import type { CommandBatch, Outcomes, Source, StateMachine } from '../state-machine.ts'
import type { ChangedRows } from './changed-rows.ts'
import { checkCommands } from './command-execution.ts'
import { InterruptedRead } from './incomplete-read.ts'
import { answerOf, pagesOf, type QueryAnswer, sendAnswer } from './machine-query.ts'
import { StoredTable } from './stored-table.ts'
import type { TableView } from './table-machine.ts'

/** A `StateMachine` on sorted tables. A subclass decides what commands and queries mean. */
export abstract class TableState implements StateMachine {
  readonly owner = 'application'
  /** The format of the key-value store applies here too. */
  readonly stateFormat = 2
  /** 1 at the beginning, and one more after each executed command. */
  abstract revision: number
  readonly erasure: TableErasure
  protected readonly table: StoredTable
  /** The header then has a format that 0.17.0 refuses, because it would neither expire nor erase that history. */
  protected hasRowHistory = false
  readonly #store: RowStore
  readonly #env: Env
  readonly #state: DurableState
  readonly #stateOwner: StateOwner
  #isOpen = false
  #hasFlushedRowHistory = false

  constructor(store: RowStore, env: Env, memtableBytesMax: number, mark: MachineMark = {}) {
    this.#stateOwner = { isApplication: true, ...mark }
    this.table = new StoredTable(store)
    this.erasure = new TableErasure(store)
    this.#store = store
    this.#env = env
    this.#state = new DurableState({ store, env, memtableBytesMax, changedBytes: () => this.table.activeBytes })
  }

  /** Does the work of `apply`, once the memtable has space. */
  protected abstract execute(batches: readonly CommandBatch[], done: Done<readonly Outcomes[]>): void

  /** Answers a query, while the rows can be read. */
  protected abstract answer(request: Uint8Array, time: number): Uint8Array

  /** Ends the work in progress, because the state is closed or cannot be flushed. */
  protected abstract stop(): void

  /** Reads the current rows. @throws StrettoError if one cannot be read */
  read<Answer>(query: (view: TableView) => Answer): Answer {
    return this.reading(() => query(this.table.view), Number.POSITIVE_INFINITY)
  }

  /** See `StoredTable.read`. */
  reading<Answer>(query: () => Answer, interruptions: number): Answer {
    if (!this.#isOpen) throw new StrettoError('STOPPED', 'the state is not open', { fate: 'not-applied' })
    return this.table.read(query, interruptions)
  }

  get fileActivity(): FileActivity {
    return this.#state.fileActivity
  }

  get unflushedBytes(): number {
    return this.table.unflushedBytes
  }

  get needsFlush(): boolean {
    // 0.17.0 refuses the header of a history with a clear message, but takes its changesets for a bug.
    return this.erasure.awaitsFlush || (this.hasRowHistory && !this.#hasFlushedRowHistory)
  }

  /** Corruption that merges or reads have met. */
  get damage(): StrettoError | null {
    return this.#store.corruption ?? this.table.corruption
  }

  repair(done: EagerDone): void {
    const { corruption } = this.table
    this.table.corruption = null
    repairRows(this.#store, this.#env, error => {
      // If a read found corruption but the check finds none, only replacing the state can help.
      const isInVain = error === null && corruption?.code === 'CORRUPT'
      done(isInVain ? corruption : error)
    })
  }

  open(done: Parameters<StateMachine['open']>[0]): void {
    this.#state.open(this.#stateOwner, (error, header) => {
      this.#isOpen = error === null
      if (header !== null) this.revision = header.revision
      this.hasRowHistory = this.#hasFlushedRowHistory = header?.hasRowHistory === true
      done(error, openedAt(header))
    })
  }

  check(commands: Uint8Array, count: number): StrettoError | null {
    return checkCommands(commands, count)
  }

  apply(batches: readonly CommandBatch[], done: Done<readonly Outcomes[]>): void {
    this.#state.whenMemtableHasSpace(() => this.execute(batches, done))
  }

  query(request: Uint8Array, done: Done<Uint8Array>, time = 0): void {
    this.#answerInTurns(request, time, answer => sendAnswer(answer, this.#env, done))
  }

  /** Returns the answer to a query in pages. */
  scan(request: Uint8Array): Source {
    return pagesOf(then => this.#answerInTurns(request, 0, then), this.#env)
  }

  flush(upTo: LogId, sidecar: Uint8Array, done: Done): void {
    const batch = new RowBatch()
    const rows = addRows(this.table.freeze(), batch)
    const header = {
      revision: this.revision,
      compacted: 0,
      applied: upTo,
      sidecar,
      ...this.#stateOwner,
      hasRowHistory: this.hasRowHistory
    }
    const flushed = this.erasure.flushBegins()
    this.#hasFlushedRowHistory = this.hasRowHistory
    this.#state.flush({ batch, rows, header }, error => {
      if (error === null) this.table.flushed()
      else this.stop()
      done(error)
      flushed(error, header.compacted)
    })
  }

  snapshot(done: Done<SnapshotSource | null>): void {
    this.#state.snapshot(done)
  }

  estimateSnapshotBytes(): number | null {
    return this.#state.estimateSnapshotBytes()
  }

  restore(): SnapshotSink {
    return this.#state.restore()
  }

  compacted(): void {
    // The state has no references to log positions.
  }

  close(done: Done): void {
    this.stop()
    this.#state.close(done)
  }

  #answerInTurns(request: Uint8Array, time: number, then: (answer: QueryAnswer) => void, interruptions = 0): void {
    let answer: QueryAnswer
    try {
      answer = answerOf(() => this.reading(() => this.answer(request, time), interruptions))
    } catch (error) {
      if (!(error instanceof InterruptedRead)) throw error
      return this.#env.defer(() => this.#answerInTurns(request, time, then, interruptions + 1))
    }
    then(answer)
  }
}

function* addRows(changed: ChangedRows, batch: RowBatch): Generator<undefined, void> {
  for (const row of changed.keys.values()) {
    if (row.deleted) batch.del(entryKey(row.key))
    else batch.put(entryKey(row.key), row.packed)
    yield
  }
}

/**
 * Reads the whole state, and rewrites the blocks of which only the second copy is intact. Other corruption is CORRUPT.
 */
function repairRows(store: RowStore, env: Pick<Env, 'after'>, done: EagerDone): void {
  const repairFrom = (row: Buffer | null): void => {
    if (row === null) return done(null)
    checkTwice(store, env, row, (error, { ranges: [corrupt], copied, next }) => {
      if (error !== null) done(error)
      else if (corrupt !== undefined) done(new StrettoError('CORRUPT', corrupt.message, { fate: 'unknown' }))
      else if (copied) store.repair(row, [], error => (error === null ? repairFrom(next) : done(error)))
      else repairFrom(next)
    })
  }
  repairFrom(allRows.from)
}
