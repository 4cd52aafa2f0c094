// A key-value machine with short calls for tests of indexes.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Test } from 'tap'
import { codeOfNumber } from '../../../../lib/base/errors/errors.ts'
import type { Outcome } from '../../../../lib/protocol/command-result.ts'
import type { Command, PackedComparison, TxnOperation } from '../../../../lib/protocol/kv/commands.ts'
import {
  type IndexStatus,
  readIndexCheckPage,
  readIndexStatus
} from '../../../../lib/protocol/kv/indexes/inspection.ts'
import {
  type IndexAnswer,
  type IndexQuery,
  type IndexResult,
  readIndexAnswer
} from '../../../../lib/protocol/kv/indexes/query.ts'
import type { MsgpackValue } from '../../../../lib/protocol/msgpack.ts'
import type { Block } from '../../../../lib/raft/types.ts'
import type { KvOptions } from '../../../../lib/state/kv/kv-machine.ts'
import type { CommandBatch } from '../../../../lib/state/state-machine.ts'
import { bytes, Harness, plain, Records, temporaryDirectory, text } from '../harness.ts'

export const putJson = (key: string, value: unknown, rest: object = {}): Command & TxnOperation => {
  return {
    op: 'put',
    key: bytes(key),
    value: Buffer.from(JSON.stringify(value)),
    ifRevision: null,
    previous: false,
    ...rest
  }
}
export const txn = (onTrue: readonly object[], compares: PackedComparison[] = []): Command => {
  return { op: 'txn', compares, onTrue: onTrue as TxnOperation[], onFalse: [] }
}
/** `namespace` ends with a slash. */
export const rangeOf = (namespace: string) => ({ from: bytes(namespace), to: bytes(`${namespace.slice(0, -1)}0`) })
export const unchanged = (namespace: string, { observation }: IndexResult): PackedComparison => {
  return { target: 'observation', relation: 'eq', ...rangeOf(namespace), operand: observation }
}
export const keysOf = ({ entries }: IndexResult): string[] => entries.map(entry => plain(entry)!.key)

export class IndexHarness {
  readonly records = new Records()
  state!: Harness
  time = 1_000
  readonly #directory = temporaryDirectory()
  readonly #log: Block[] = []
  #options: KvOptions | undefined

  static async create(t?: Test, options?: KvOptions): Promise<IndexHarness> {
    const harness = new IndexHarness()
    harness.#options = options
    await harness.#open()
    t?.teardown(() => harness.close())
    return harness
  }

  async #open(): Promise<void> {
    this.state = await new Harness(join(this.#directory.path, 'state'), this.#options).open()
    this.state.machine.attachLog({
      base: 0,
      endBefore: () => 0,
      read: (from, _, done) => void setImmediate(() => done(null, this.#log.slice(from - 1, from)))
    })
  }

  async close(): Promise<void> {
    await this.state.close()
    this.#directory.remove()
  }

  /** `change` may alter the rows on disk, as a salvage does. */
  async restart(change?: (state: Harness) => Promise<void>): Promise<void> {
    await this.state.flush(this.records.last)
    await change?.(this.state)
    await this.crash()
  }

  /** Opens the state again as the last flush has left it. */
  async crash(): Promise<void> {
    await this.state.close()
    await this.#open()
  }

  get revision(): number {
    return this.state.machine.revision
  }

  async apply(batch: CommandBatch) {
    this.#log.push(batch.block)
    return (await this.state.apply(batch))[0]!
  }

  async outcome(command: Command): Promise<Outcome> {
    const { each, revision } = await this.apply(this.records.commands([command], { time: this.time }))
    return each?.[0] ?? { status: 0, revision, answer: null }
  }

  /** Returns `ok` or the error code for each command. */
  async run(...commands: readonly Command[]): Promise<string[]> {
    const { each } = await this.apply(this.records.commands(commands, { time: this.time }))
    return commands.map((_, at) => each?.[at]?.status ?? 0).map(status => (status === 0 ? 'ok' : codeOfNumber(status)))
  }

  async step(flags = 0): Promise<void> {
    await this.apply(this.records.cut([[]], { expiry: true, flags, time: this.time })[0]!)
  }

  /** Returns the number of expiry records that were due. */
  async settle(): Promise<number> {
    const { machine } = this.state
    for (let steps = 0; ; steps++) {
      if (machine.backgroundWork === null && machine.dueAt >= this.time) return steps
      assert(steps < 5_000, 'the background work ends')
      await this.step()
    }
  }

  async answer(query: IndexQuery): Promise<IndexAnswer> {
    return readIndexAnswer((await this.state.ask(query))[1])
  }

  async result(query: IndexQuery): Promise<IndexResult> {
    const answer = await this.answer(query)
    assert(answer.kind === 'result', answer.kind)
    return answer
  }

  async keys(query: IndexQuery): Promise<string[]> {
    return keysOf(await this.result(query))
  }

  async list(): Promise<IndexStatus[]> {
    return ((await this.state.ask({ op: 'indexes' }))[1] as MsgpackValue[]).map(readIndexStatus)
  }

  /** Returns each finding as its kind and keys. */
  async check(id: number): Promise<string[]> {
    const findings: string[] = []
    let position: Uint8Array | null = null
    do {
      const page = readIndexCheckPage((await this.state.ask({ op: 'indexCheck', id, position }))[1])
      findings.push(...page.findings.map(({ kind, keys }) => [kind, ...keys.map(text)].join(' ')))
      position = page.position
    } while (position !== null)
    return findings
  }
}
