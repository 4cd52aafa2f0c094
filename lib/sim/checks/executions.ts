// The state machines of all nodes execute the same entries in the same order with the same results, and each call at
// most once.
import { readU64 } from '../../base/bytes.ts'
import { partitionPoint } from '../../base/structures/binary-search.ts'
import { commandOffset } from '../../protocol/record.ts'
import type { Index } from '../../raft/types.ts'
import type { CommandBatch, Outcomes } from '../../state/state-machine.ts'
import { latinTextOf } from '../latin-text.ts'
import type { SimNode } from '../node/sim-node.ts'
import { Violation } from '../oracle/violation.ts'

/** How far a state machine has come. */
interface ExecutionPosition {
  readonly node: SimNode
  /** Position of its next entry among all executed ones. */
  next: number
  executed: Index
}

/** Compares each execution of an entry with the first one on any node. */
export class Executions {
  /** All executed entries, in order. */
  readonly #order: Index[] = []
  readonly #digests: number[] = []
  /** The entry that executed each serial of each session. */
  readonly #calls = new Map<string, Map<number, Index>>()
  /** The last executed serial of each session. Calls of a client take effect in call order. */
  readonly #last = new Map<string, number>()

  /** The machine continues after `durable`. */
  opened(position: ExecutionPosition, durable: Index): void {
    position.next = partitionPoint(this.#order.length, at => this.#order[at]! <= durable)
    position.executed = durable
  }

  /** Returns true if no other node has executed it before. */
  executed(position: ExecutionPosition, batch: CommandBatch, outcomes: Outcomes, difference: string | null): boolean {
    const { index } = batch
    const digest = digestOf(batch, outcomes)
    const { id, node } = position.node
    if (index <= position.executed) throw new Violation('IA1', `${id} executes ${index} after ${position.executed}`)
    const commit = node?.raft.status.commit
    if (commit !== undefined && index > commit)
      throw new Violation('IA1', `${id} executes ${index} above its commit index ${commit}`)
    const expected = this.#order[position.next]
    if (expected === undefined) this.#first(batch, digest)
    else if (expected !== index)
      throw new Violation('IA1', `${id} executes ${index} where others have executed ${expected}`)
    else if (this.#digests[position.next] !== digest)
      throw new Violation(
        'IA3',
        `${id} has another result at ${index} than others${difference === null ? '' : `: ${difference}`}`
      )
    position.next++
    position.executed = index
    return expected === undefined
  }

  #first({ index, kind, count, skip, block, at: offset }: CommandBatch, digest: number): void {
    this.#order.push(index)
    this.#digests.push(digest)
    if (kind !== 'command') return
    const session = latinTextOf(block.bytes.subarray(offset + commandOffset.session, offset + commandOffset.count))
    const serial = readU64(block.bytes, offset + commandOffset.serial)
    let serials = this.#calls.get(session)
    if (serials === undefined) this.#calls.set(session, (serials = new Map()))
    for (let at = 0; at < count; at++) {
      if (skip?.[at] === true) continue
      const known = serials.get(serial + at)
      if (known !== undefined)
        throw new Violation('IO1', `serial ${serial + at} is executed at ${known} and again at ${index}`)
      serials.set(serial + at, index)
      const last = this.#last.get(session) ?? 0
      if (serial + at < last)
        throw new Violation('IO3', `serial ${serial + at} is executed after ${last} of its session, at ${index}`)
      this.#last.set(session, serial + at)
    }
  }
}

/** Hash of the results, equal on all replicas. */
function digestOf({ count }: CommandBatch, { revision, each }: Outcomes): number {
  let digest = mix(mix(0x811c9dc5, revision), count)
  for (const outcome of each ?? []) {
    digest = mix(digest, outcome === null ? 7 : outcome.status)
    digest = mix(digest, outcome?.revision ?? 0)
    for (const byte of outcome?.answer ?? nothing) digest = mix(digest, byte)
  }
  return digest
}

function mix(digest: number, fact: number): number {
  return Math.imul(digest ^ fact, 0x01000193)
}

const nothing = new Uint8Array(0)
