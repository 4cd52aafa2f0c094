// Compares each command that a key-value machine executes with the model.
import { readU64, toHex } from '../../../lib/base/bytes.ts'
import type { Done } from '../../../lib/base/env.ts'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { commandOffset, sessionIdBytes } from '../../../lib/protocol/record.ts'
import type { Index, LogId } from '../../../lib/raft/types.ts'
import { readCommands } from '../../../lib/state/kv/commands/command-table.ts'
import type { CommandBatch, LogReader, Outcomes, Source, StateMachine } from '../../../lib/state/state-machine.ts'
import type { SnapshotSink, SnapshotSource } from '../../../lib/storage/snapshot.ts'
import type { Plain } from '../../state/kv/harness.ts'
import { Model, type Said, said } from '../../state/kv/model.ts'
import { type VersionOneCommand } from './kv-writes.ts'

/** One command as the machine executed or refused it. */
export interface Executed {
  readonly index: Index
  readonly session: string
  readonly serial: number
  readonly command: VersionOneCommand
  readonly said: Said
}

export type State = ReadonlyMap<string, Plain>

/** The history over all restarts. A record that is applied again must have the same results. */
export class History {
  readonly executed: Executed[] = []
  readonly #model = new Model()
  /** By revision, each computed when it is first asked for. */
  readonly #states = new Map<number, State>()
  readonly #told = new Map<Index, string>()

  get revision(): number {
    return this.#model.revision
  }

  /** The entries at a revision; undefined for one that has not been. */
  at(revision: number): State | undefined {
    if (revision < 1 || revision > this.revision) return undefined
    let state = this.#states.get(revision)
    if (state === undefined) {
      state = new Map(this.#model.range('', null, revision).map(entry => [entry.key, entry]))
      this.#states.set(revision, state)
    }
    return state
  }

  record(batch: CommandBatch, outcomes: Outcomes): void {
    const all = said(batch, outcomes)
    const told = JSON.stringify(all)
    const before = this.#told.get(batch.index)
    if (before !== undefined) {
      if (before !== told) throw new Error(`record ${batch.index} came to ${told} when applied again, before ${before}`)
      return
    }
    this.#told.set(batch.index, told)
    const { bytes } = batch.block
    const session = toHex(
      bytes.subarray(batch.at + commandOffset.session, batch.at + commandOffset.session + sessionIdBytes)
    )
    const serial = readU64(bytes, batch.at + commandOffset.serial)
    for (const [at, command] of (readCommands(batch.commands, batch.count, 1) as VersionOneCommand[]).entries()) {
      const one = all[at] ?? null
      if (one !== null) this.#execute({ index: batch.index, session, serial: serial + at, command, said: one })
    }
  }

  #execute(executed: Executed): void {
    const expected = this.#model.execute(executed.command)
    const [status, revision, answer] = executed.said
    if (JSON.stringify([status, revision, answer]) !== JSON.stringify(expected)) {
      const { index, command } = executed
      throw new Error(`${command.op} in record ${index}: ${JSON.stringify(executed.said)}, ${JSON.stringify(expected)}`)
    }
    this.executed.push(executed)
  }
}

/** A machine that records in a history what it executes. */
export class RecordingMachine implements StateMachine {
  readonly #inner: StateMachine
  readonly #history: History
  readonly #flushing: (upTo: LogId) => void

  /** `flushing` is called before a flush begins. */
  constructor(inner: StateMachine, history: History, flushing: (upTo: LogId) => void) {
    this.#inner = inner
    this.#history = history
    this.#flushing = flushing
  }

  get unflushedBytes(): number {
    return this.#inner.unflushedBytes
  }

  open(done: Done<{ readonly durable: LogId; readonly sidecar: Uint8Array | null }>): void {
    this.#inner.open(done)
  }

  get versionMax(): number {
    return this.#inner.versionMax ?? 1
  }

  version(inForce: number): void {
    this.#inner.version?.(inForce)
  }

  attachLog(log: LogReader): void {
    this.#inner.attachLog?.(log)
  }

  check(commands: Uint8Array, count: number): StrettoError | null {
    return this.#inner.check(commands, count)
  }

  apply(batches: readonly CommandBatch[], done: Done<readonly Outcomes[]>): void {
    this.#inner.apply(batches, (error, outcomes) => {
      if (error === null) for (const [at, batch] of batches.entries()) this.#history.record(batch, outcomes[at]!)
      done(error, outcomes)
    })
  }

  query(request: Uint8Array, done: Done<Uint8Array>): void {
    this.#inner.query(request, done)
  }

  scan(request: Uint8Array): Source {
    return this.#inner.scan(request)
  }

  flush(upTo: LogId, sidecar: Uint8Array, done: Done): void {
    this.#flushing(upTo)
    this.#inner.flush(upTo, sidecar, done)
  }

  snapshot(done: Done<SnapshotSource | null>): void {
    this.#inner.snapshot(done)
  }

  restore(): SnapshotSink {
    return this.#inner.restore()
  }

  compacted(base: Index): void {
    this.#inner.compacted(base)
  }

  close(done: Done): void {
    this.#inner.close(done)
  }
}
