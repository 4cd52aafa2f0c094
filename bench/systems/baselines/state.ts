// The state of the no-consensus baseline: the product's state machine with sessions, flushed at the same
// points as in the product.
import { assert } from '../../../lib/base/assert.ts'
import type { Env } from '../../../lib/base/env.ts'
import { nodeLimits } from '../../../lib/node/limits.ts'
import type { RecordResult } from '../../../lib/protocol/command-result.ts'
import type { Block } from '../../../lib/raft/types.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import { ReplicatedMachine } from '../../../lib/state/replicated-machine.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'

export class AppliedState {
  readonly kv: KvMachine
  readonly #machine: ReplicatedMachine
  readonly #applied: (answers: readonly RecordResult[]) => void
  #waiting: Block[] = []
  #applying = false
  #flushing = false

  private constructor(kv: KvMachine, machine: ReplicatedMachine, applied: (answers: readonly RecordResult[]) => void) {
    this.kv = kv
    this.#machine = machine
    this.#applied = applied
  }

  /** Opens the state in an empty directory. Calls `applied` with one response per record, in order. */
  static async open(
    directory: string,
    env: Env,
    applied: (answers: readonly RecordResult[]) => void
  ): Promise<AppliedState> {
    const kv = new KvMachine(createStateFiles(directory), env)
    const machine = new ReplicatedMachine(kv)
    await new Promise<void>((resolve, reject) => machine.open(error => (error === null ? resolve() : reject(error))))
    return new AppliedState(kv, machine, applied)
  }

  /** Index of the last record applied. */
  get index(): number {
    return this.#machine.applied.index
  }

  apply(blocks: readonly Block[]): void {
    this.#waiting.push(...blocks)
    if (!this.#applying) this.#next()
  }

  #next(): void {
    const blocks = this.#waiting
    if (blocks.length === 0) return
    this.#waiting = []
    this.#applying = true
    this.#flushIfDue()
    this.#machine.apply(blocks, (error, answers) => {
      assert(error === null, 'the state machine does not fail')
      this.#applying = false
      this.#applied(answers)
      this.#next()
    })
  }

  #flushIfDue(): void {
    if (this.#flushing || this.#machine.inner.unflushedBytes < nodeLimits.flushStateBytes) return
    this.#flushing = true
    this.#machine.flush(error => {
      assert(error === null, 'the state machine does not fail')
      this.#flushing = false
    })
  }
}
