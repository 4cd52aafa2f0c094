// Adapts an application's machine whose state is in sorted tables to the `StateMachine` interface.
import { ownCopy } from '../../base/bytes.ts'
import type { Done, Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors.ts'
import type { LogId } from '../../raft/types.ts'
import { type FileActivity } from '../../storage/file-activity.ts'
import { RowBatch } from '../../storage/lsm/batch.ts'
import { DurableState, openedAt } from '../../storage/rows/durable-state.ts'
import { allRows, entryKey } from '../../storage/rows/row-format.ts'
import { checkTwice, type RowStore } from '../../storage/rows/row-store.ts'
import type { SnapshotSink, SnapshotSource } from '../../storage/snapshot.ts'
import type { CommandBatch, Outcomes, Source, StateMachine } from '../state-machine.ts'
import type { ChangedRows } from './changed-rows.ts'
import { type BugReport, CommandExecution, checkCommands, StateFault } from './command-execution.ts'
import { answerOf, pagesOf, type QueryAnswer, sendAnswer } from './machine-query.ts'
import { MachineTable } from './machine-table.ts'
import { checkedAnswer, type TableMachine, type TableView } from './table-machine.ts'

interface TableMachineOptions {
  /** Commands wait for the end of a flush when this many bytes have changed since it began. */
  readonly memtableBytesMax: number
  readonly reportBug?: BugReport
}

export const tableMachineDefaults: TableMachineOptions = { memtableBytesMax: 33_554_432 }

export interface TableStateMachine extends StateMachine {
  /** 1 at the beginning, and one more after each executed command. */
  readonly revision: number
  /** Reads the current rows. @throws StrettoError if one cannot be read */
  read<Answer>(query: (view: TableView) => Answer): Answer
}

/** Adapts `machine`; its state is in `store`, which is not open yet. */
export function fromTableMachine(
  machine: TableMachine,
  store: RowStore,
  env: Env,
  options = tableMachineDefaults
): TableStateMachine {
  return new TableMachineAdapter(machine, store, env, options)
}

class TableMachineAdapter implements TableStateMachine {
  readonly owner = 'application'
  /** The format of the key-value store applies here too, since earlier releases have no tables. */
  readonly stateFormat = 2
  readonly #machine: TableMachine
  readonly #store: RowStore
  readonly #env: Env
  readonly #state: DurableState
  readonly #rows: MachineTable
  readonly #execution: CommandExecution
  #isOpen = false

  constructor(machine: TableMachine, store: RowStore, env: Env, { memtableBytesMax, reportBug }: TableMachineOptions) {
    const rows = new MachineTable(store)
    this.#machine = machine
    this.#store = store
    this.#env = env
    this.#state = new DurableState({ store, env, memtableBytesMax, changedBytes: () => rows.activeBytes })
    this.#rows = rows
    const target = {
      apply: (command: Uint8Array, context: Parameters<TableMachine['apply']>[2]) =>
        rows.change(() => checkedAnswer(machine.apply(command, rows.table, context))),
      takeDigest: () => rows.takeDigest()
    }
    this.#execution = new CommandExecution(target, env, reportBug)
  }

  get versionMax(): number {
    return this.#machine.version ?? 1
  }

  version(inForce: number): void {
    this.#execution.version = inForce
  }

  get revision(): number {
    return this.#execution.revision
  }

  read<Answer>(query: (view: TableView) => Answer): Answer {
    return this.#read(query, Number.POSITIVE_INFINITY)
  }

  get fileActivity(): FileActivity {
    return this.#state.fileActivity
  }

  get unflushedBytes(): number {
    return this.#rows.unflushedBytes
  }

  /** Corruption that merges or reads have met. */
  get damage(): StrettoError | null {
    return this.#store.corruption ?? this.#rows.corruption
  }

  repair(done: Done): void {
    const { corruption } = this.#rows
    this.#rows.corruption = null
    repairRows(this.#store, this.#env, error => {
      // If a read found corruption but the check finds none, only replacing the state can help.
      const isInVain = error === null && corruption?.code === 'CORRUPT'
      done(isInVain ? corruption : error)
    })
  }

  open(done: Parameters<StateMachine['open']>[0]): void {
    this.#state.open(true, (error, header) => {
      this.#isOpen = error === null
      if (header !== null) this.#execution.revision = header.revision
      done(error, openedAt(header))
    })
  }

  check(commands: Uint8Array, count: number): StrettoError | null {
    return checkCommands(commands, count)
  }

  apply(batches: readonly CommandBatch[], done: Done<readonly Outcomes[]>): void {
    this.#state.whenMemtableHasSpace(() => this.#execution.run(batches, done))
  }

  query(request: Uint8Array, done: Done<Uint8Array>, time = 0): void {
    this.#answer(request, time, answer => sendAnswer(answer, this.#env, done))
  }

  /** Returns the answer to a query in pages. */
  scan(request: Uint8Array): Source {
    return pagesOf(then => this.#answer(request, 0, then), this.#env)
  }

  flush(upTo: LogId, sidecar: Uint8Array, done: Done): void {
    const batch = new RowBatch()
    const rows = addRows(this.#rows.freeze(), batch)
    const header = { revision: this.#execution.revision, compacted: 0, applied: upTo, sidecar, isApplication: true }
    this.#state.flush({ batch, rows, header }, error => {
      if (error === null) this.#rows.flushed()
      else this.#execution.stop()
      done(error)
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
    this.#execution.stop()
    this.#state.close(done)
  }

  #answer(request: Uint8Array, time: number, then: (answer: QueryAnswer) => void, turn = 0): void {
    const query = (view: TableView): Uint8Array =>
      this.#machine.query(ownCopy(request), view, this.#execution.queryContext(time))
    let answer: QueryAnswer
    try {
      answer = answerOf(() => this.#read(query, turn))
    } catch (error) {
      if (!(error instanceof StateFault)) throw error
      return this.#env.defer(() => this.#answer(request, time, then, turn + 1))
    }
    then(answer)
  }

  #read<Answer>(query: (view: TableView) => Answer, turn: number): Answer {
    if (!this.#isOpen) throw new StrettoError('STOPPED', 'the state is not open', { fate: 'not-applied' })
    return this.#rows.read(() => query(this.#rows.view), turn)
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
function repairRows(store: RowStore, env: Pick<Env, 'after'>, done: Done): void {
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
