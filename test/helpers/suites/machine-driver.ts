// Runs one state machine in a test suite: proposes records to it, and queries, flushes and snapshots it with promises.
import type { Test } from 'tap'
import type { Done } from '../../../lib/base/env.ts'
import { cutBlock } from '../../../lib/protocol/block.ts'
import { blockHeaderBytes, commandHeaderBytes, recordKind, writeCommandHeader } from '../../../lib/protocol/record.ts'
import type { Block, LogId } from '../../../lib/raft/types.ts'
import type { CommandBatch, Outcomes, Source, StateMachine } from '../../../lib/state/state-machine.ts'
import type { SnapshotSource } from '../../../lib/storage/snapshot.ts'

export interface MachineRig {
  /** A new machine on this storage. An earlier one there must have been closed or crashed. */
  create(stateName?: string): StateMachine
  /** Ends the machine as in a crash, or closes it if crashes cannot be simulated. */
  crash(machine: StateMachine): Promise<void>
  /** The packed commands of record `number`. Each changes the result of `question`. */
  commands(number: number): { readonly bytes: Uint8Array; readonly count: number }
  /** Bytes that this machine refuses as commands. */
  readonly malformed: readonly Uint8Array[]
  /** A query whose result differs after each command. */
  readonly question: Uint8Array
  /** A scan whose pages grow with each command. */
  readonly scan: Uint8Array
  /** Lets time pass until it holds. */
  until(condition: () => boolean): Promise<boolean>
  end(): Promise<void>
}

export class Driver {
  readonly #rig: MachineRig
  readonly #t: Test
  machine: StateMachine
  #index = 0
  #calls = 0

  constructor(t: Test, rig: MachineRig, stateName?: string) {
    this.#t = t
    this.#rig = rig
    this.machine = rig.create(stateName)
  }

  async call<T>(call: (done: Done<T>) => void): Promise<T> {
    const answers: { readonly error: Error | null; readonly result: T }[] = []
    call((error, result) => answers.push({ error, result }))
    // One assertion for all calls that pass: it takes longer than most of them.
    const isLate = answers.length === 0
    if (!isLate || this.#calls++ === 0) this.#t.ok(isLate, 'the callback is not called inside the call')
    await this.#rig.until(() => answers.length > 0)
    const [answer] = answers
    if (answer === undefined) throw new Error('never answered')
    if (answer.error !== null) throw answer.error
    return answer.result
  }

  async open(): Promise<{ readonly durable: LogId; readonly sidecar: Uint8Array | null }> {
    const opened = await this.call<{ readonly durable: LogId; readonly sidecar: Uint8Array | null }>(done =>
      this.machine.open(done)
    )
    this.#index = opened.durable.index
    return opened
  }

  /** Closes the machine, and opens a new one on the same storage. */
  async reopen(): Promise<{ readonly durable: LogId; readonly sidecar: Uint8Array | null }> {
    await this.call<void>(done => this.machine.close(done))
    this.machine = this.#rig.create()
    return await this.open()
  }

  get last(): LogId {
    return { term: 3, index: this.#index }
  }

  /** The next batch, with one record of these commands. */
  next(bytes: Uint8Array, count: number, skip: readonly boolean[] | null = null): CommandBatch {
    const proposal = new Uint8Array(commandHeaderBytes + bytes.length)
    proposal.set(bytes, commandHeaderBytes)
    const head = { session: new Uint8Array(18), count, serial: this.#index * 100 + 1, floor: 0, notAfter: 0 }
    writeCommandHeader(proposal, recordKind.command, head, 0)
    const block: Block = cutBlock(0, 3, { term: 3, index: this.#index, chain: 0 }, 1000 + this.#index, [proposal])
    this.#index++
    const at = blockHeaderBytes
    const commands = block.bytes.subarray(at + commandHeaderBytes)
    return { index: this.#index, time: 1000 + this.#index, kind: 'command', commands, count, skip, block, at }
  }

  /** The batch of record `number` of the rig. */
  record(number: number): CommandBatch {
    const { bytes, count } = this.#rig.commands(number)
    return this.next(bytes, count)
  }

  async apply(...batches: readonly CommandBatch[]): Promise<readonly Outcomes[]> {
    return await this.call(done => this.machine.apply(batches, done))
  }

  async ask(): Promise<Uint8Array> {
    return new Uint8Array(await this.call<Uint8Array>(done => this.machine.query(this.#rig.question, done)))
  }

  async flush(sidecar: string): Promise<void> {
    await this.call<void>(done => this.machine.flush(this.last, new TextEncoder().encode(sidecar), done))
  }

  async pages(source: Source, bytesMax: number): Promise<Uint8Array[]> {
    const pages = []
    for (let last = false; !last; ) {
      const page = await this.call<{ readonly bytes: Uint8Array; readonly last: boolean }>(done => {
        source.page(bytesMax, done)
      })
      pages.push(new Uint8Array(page.bytes))
      last = page.last
    }
    source.close()
    return pages
  }

  /** A snapshot of the last flushed state. */
  async freeze(): Promise<SnapshotSource> {
    const source = await this.call<SnapshotSource | null>(done => this.machine.snapshot(done))
    if (source === null) throw new Error('nothing was flushed')
    return source
  }

  async read(source: SnapshotSource, offset: number, bytesMax: number): Promise<Uint8Array> {
    return await this.call<Uint8Array>(done => source.read(offset, bytesMax, done))
  }

  /** Reads a whole snapshot in chunks. */
  async readAll(source: SnapshotSource, pieceBytes = 65_536): Promise<Uint8Array> {
    const pieces = []
    for (let at = 0; at < source.size; at += pieceBytes) pieces.push(await this.read(source, at, pieceBytes))
    return Buffer.concat(pieces)
  }

  /** Restores a snapshot in chunks. The running machine keeps its state. */
  async restore(
    bytes: Uint8Array,
    pieceBytes = 65_536
  ): Promise<{ readonly last: LogId; readonly sidecar: Uint8Array }> {
    const sink = this.machine.restore()
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      await this.call<void>(done => sink.write(bytes.subarray(at, at + pieceBytes), done))
    }
    return await this.call(done => sink.end(done))
  }

  async close(): Promise<void> {
    await this.call<void>(done => this.machine.close(done))
  }
}
