// A key-value machine on a simulated disk with a log, and a model of the store at every revision, to check
// reads of past revisions.
import type { Done, Env } from '../../../lib/base/env.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { type Command } from '../../../lib/protocol/kv/commands.ts'
import { packScan, type Scan } from '../../../lib/protocol/kv/queries.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { type Block, type Index, type LogId, lastIndexOf } from '../../../lib/raft/types.ts'
import type { ChangesQuery, KeyChange, Revision } from '../../../lib/state/kv/history/changes.ts'
import { KvMachine, type KvOptions } from '../../../lib/state/kv/kv-machine.ts'
import type { LogReader, Outcomes } from '../../../lib/state/state-machine.ts'
import { type StateLimits, stateLimits } from '../../../lib/storage/rows/limits.ts'
import { bytes, type Plain, plain, Records, text } from '../../state/kv/harness.ts'
import { Model, plainEntry } from '../../state/kv/model.ts'
import { SimDiskHarness } from '../log/sim-disk-harness.ts'
import { packReadRequest } from './pack-read-request.ts'

/** A log whose beginning can be compacted. */
class FakeLog implements LogReader {
  base: Index = 0
  readonly #env: Env
  readonly #blocks: Block[] = []
  reads = 0

  constructor(env: Env) {
    this.#env = env
  }

  push(block: Block): void {
    this.#blocks.push(block)
  }

  /** Of the last block. */
  get blockBytes(): number {
    return this.#blocks.at(-1)!.bytes.length
  }

  /** The ends of its blocks. */
  get ends(): Index[] {
    return this.#blocks.map(lastIndexOf).filter(end => end > this.base)
  }

  endBefore(bytes: number): Index {
    let left = bytes
    for (const block of this.#blocks.toReversed()) {
      left -= block.bytes.length
      if (left < 0) return Math.max(this.base, lastIndexOf(block))
    }
    return this.base
  }

  read(from: Index, bytesMax: number, done: (error: Error | null, blocks: readonly Block[] | null) => void): void {
    this.reads++
    // Evaluated when it is answered: blocks that are compacted until then are missing.
    this.#env.defer(() => {
      if (from <= this.base) return done(null, null)
      const at = this.#blocks.findIndex(block => lastIndexOf(block) >= from)
      if (at === -1) throw new Error(`index ${from} has not been applied`)
      const found: Block[] = []
      let size = 0
      for (const block of this.#blocks.slice(at)) {
        size += block.bytes.length
        if (found.length > 0 && size > bytesMax) break
        found.push(block)
      }
      done(null, found)
    })
  }
}

/** A change of a key, as text. */
export interface PlainChange {
  readonly revision: number
  readonly key: string
  readonly now: Plain | null
  /** Undefined if it is too large. */
  readonly before: Plain | null | undefined
}

export class HistoryHarness {
  readonly harness: SimDiskHarness
  readonly env: Env
  records = new Records()
  readonly model = new Model()
  readonly log: FakeLog
  /** Whether the disk has space for values that only reads at older revisions need. */
  hasSpace = true
  /** Milliseconds that pass whenever the machine looks at the clock: its work then takes many turns. */
  msPerLook = 0
  readonly options: KvOptions = {
    tableBytesMax: 1_000_000,
    cleanCacheBytesMax: 1500,
    scanBytesMax: 1_000_000,
    hasHistorySpace: done => this.env.defer(() => done(this.hasSpace))
  }
  machine: KvMachine
  /** Last record on disk. */
  flushed: LogId = { term: 0, index: 0 }
  #flushing = false
  /** Called with each block before it is applied. */
  onBlock: (block: Block) => void = () => {}
  #blocks: { readonly block: Block; readonly commands: readonly Command[] }[] = []

  constructor(seed = 1, state: Partial<StateLimits> = {}) {
    const limits = { state: { ...stateLimits, ...state }, log: {}, logRowsMax: Number.POSITIVE_INFINITY }
    this.harness = new SimDiskHarness(seed, {}, { limits })
    const { time } = this.harness
    this.env = { ...time.env('n1'), now: () => (time.now += this.msPerLook) }
    this.log = new FakeLog(this.env)
    this.machine = this.#open()
  }

  #open(): KvMachine {
    const level = this.harness.disk.mount(this.harness.time.env('n1')).state('state-1')
    const machine = new KvMachine(level, this.env, this.options)
    this.flushed = this.harness.call<{ readonly durable: LogId }>(done => machine.open(done)).durable
    machine.version(2)
    machine.attachLog(this.log)
    if (this.log.base > 0) machine.compacted(this.log.base)
    return machine
  }

  /** Cuts the power, and applies again what was not flushed. */
  crash(): void {
    this.harness.crash(true)
    this.#flushing = false
    this.machine = this.#open()
    for (const { block, commands } of this.#blocks)
      if (lastIndexOf(block) > this.flushed.index) this.#run(commands, block)
  }

  /** Applies one record to the machine and to the model. */
  apply(commands: readonly Command[]): readonly Outcomes[] {
    return this.harness.call(done => this.beginApply(commands, done))
  }

  /** The same without waiting for its end: the model is then ahead of the machine. */
  beginApply(commands: readonly Command[], done: Done<readonly Outcomes[]>): void {
    const batch = this.records.commands(commands)
    this.log.push(batch.block)
    this.onBlock(batch.block)
    this.#blocks.push({ block: batch.block, commands })
    for (const command of commands) this.model.run(command)
    this.machine.apply([batch], done)
  }

  /** Applies a compaction and returns its status. */
  order(revision: number): number {
    const [outcomes] = this.apply([{ op: 'compact', revision }])
    return outcomes!.each?.[0]?.status ?? 0
  }

  /** All changes of all revisions. */
  get expectedChanges(): PlainChange[] {
    return this.model.store.revisions.flatMap(({ revision, changes }) =>
      changes.map(({ key, entry, previous }) => {
        return { revision, key, now: plainEntry(entry), before: plainEntry(previous) }
      })
    )
  }

  /** A record that the machine does not get as a batch. */
  pass(commands: readonly Command[]): void {
    const batch = this.records.commands(commands)
    this.log.push(batch.block)
    this.#blocks.push({ block: batch.block, commands: [] })
    this.machine.recordSkipped(batch.index)
  }

  #run(commands: readonly Command[], block: Block): void {
    if (commands.length === 0) return this.machine.recordSkipped(block.first)
    const again = new Records()
    const batch = { ...again.commands(commands), index: block.first, block }
    const at = 32
    const whole = { ...batch, at, commands: block.bytes.subarray(at + 76) }
    this.harness.call(done => this.machine.apply([whole], done))
  }

  beginFlush(): void {
    if (this.#flushing) return
    this.#flushing = true
    const { last } = this.records
    const machine = this.machine
    machine.flush(last, bytes('sidecar'), error => {
      if (machine !== this.machine) return
      if (error !== null) throw error
      this.#flushing = false
      this.flushed = last
    })
  }

  flush(): void {
    this.harness.time.until(() => !this.#flushing)
    this.beginFlush()
    this.harness.time.until(() => !this.#flushing)
  }

  settle(): void {
    this.harness.time.run(60_000)
  }

  /** Compacts the log up to `base`, a record on disk, as a node does. */
  cut(base: Index, isForced = false): void {
    this.harness.call<void>(done => this.machine.prepareCompaction(base, done, isForced))
    this.log.base = base
    this.machine.compacted(base)
  }

  get(key: string, revision: number) {
    const question = pack([packReadRequest({ op: 'get', key: bytes(key), atRevision: revision })])
    return this.#ask(question, fields => plain(fields[1]))
  }

  count(from: string, to: string | null, revision: number) {
    const bounds = { from: bytes(from), to: to === null ? null : bytes(to) }
    return this.#ask(pack([packReadRequest({ op: 'count', ...bounds, atRevision: revision })]), fields => fields[1])
  }

  #ask<T>(question: Uint8Array, read: (fields: readonly MsgpackValue[]) => T): T | string {
    const outcome = this.harness.outcome<Uint8Array>(done => this.machine.query(question, done))
    return outcome.error === null ? read(unpack(outcome.result) as MsgpackValue[]) : codeOf(outcome.error)
  }

  /** Pages of a range, `between` two of which something may happen. */
  range(scan: Partial<Scan>, bytesMax: number, between: () => void = () => {}): Plain[] | string {
    const whole = { from: bytes(''), to: null, limit: 0, reverse: false, keysOnly: false, atRevision: 0, ...scan }
    const source = this.machine.scan(packScan(whole))
    const entries: Plain[] = []
    for (;;) {
      const page = this.harness.outcome<{ bytes: Uint8Array; last: boolean }>(done => source.page(bytesMax, done))
      if (page.error !== null) return codeOf(page.error)
      const [revision, ...found] = unpack(page.result.bytes) as [number, ...MsgpackValue[]]
      if (whole.atRevision !== 0 && revision !== whole.atRevision) throw new Error(`a page of revision ${revision}`)
      for (const each of found) entries.push(plain(each)!)
      if (page.result.last) return entries
      between()
    }
  }

  changes(
    asked: Pick<ChangesQuery, 'after' | 'upTo'> & Partial<ChangesQuery>,
    bytesMax = 1e6,
    between: () => void = () => {}
  ): PlainChange[] | string {
    const found: PlainChange[] = []
    try {
      const walk = this.machine.changes({ wants: () => true, previous: false, previousBytesMax: Infinity, ...asked })
      let upTo = asked.after
      for (;;) {
        const part = this.harness.outcome<{ each: readonly Revision[]; upTo: number; last: boolean }>(done =>
          walk.next(bytesMax, done)
        )
        if (part.error !== null) return codeOf(part.error)
        for (const { revision, changes } of part.result.each) {
          if (revision <= upTo || revision > part.result.upTo) throw new Error(`revision ${revision} out of order`)
          for (const change of changes) found.push(plainChange(revision, change))
        }
        if (part.result.upTo < upTo) throw new Error(`a page up to ${part.result.upTo} after one up to ${upTo}`)
        upTo = part.result.upTo
        if (part.result.last) return found
        between()
      }
    } catch (error) {
      return codeOf(error as Error)
    }
  }
}

function plainChange(revision: number, change: KeyChange): PlainChange {
  const { key, deleted, value, createRevision, version, previous } = change
  const now = deleted ? null : { key, value: text(value!), create: createRevision, mod: revision, version }
  if (previous == null) return { revision, key, now, before: previous }
  const { modRevision: mod, createRevision: create } = previous
  return { revision, key, now, before: { key, value: text(previous.value), create, mod, version: previous.version } }
}

function codeOf(error: Error): string {
  if (!(error instanceof StrettoError)) throw error
  return error.code
}
