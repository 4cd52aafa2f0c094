// A request whose changesets may need several records, because they are large or take long. Its caller gets one answer.
import { concatBytes, readU64, writeU16, writeU32, writeU64 } from '../../base/bytes.ts'
import type { CommandResult } from '../../protocol/command-result.ts'
import { pack, unpack } from '../../protocol/msgpack.ts'
import { commandHeaderBytes, commandOffset, commandsIn, recordOffset } from '../../protocol/record.ts'
import { type RefusedWrite, refusedWrite, type WriteResult } from '../write-result.ts'
import type { QueuedRequest } from './request-queue.ts'

/** Further answers are left out, as for the key-value store, so that the reply fits into a message. */
const answersBytesMax = 50_331_648
const partlyAnswered = refusedWrite('UNAVAILABLE', 'unknown', 'only a part of the commands was answered', 0)

/** Makes the records of one request, and joins their results. */
export class SplitRequest {
  request: QueuedRequest
  readonly commands: readonly Uint8Array[]
  /** The number of commands that have a record. */
  position = 0
  readonly #results: CommandResult[] = []
  #answersBytes = 0
  #isAnswered = false

  constructor(request: QueuedRequest) {
    this.request = request
    this.commands = unpack(commandsIn(request.proposal, 0)) as readonly Uint8Array[]
  }

  /** The serial of the first command without a record. */
  get serial(): number {
    return readU64(this.request.proposal, commandOffset.serial) + this.position
  }

  /** Returns a record of the same session and caller, with the changesets of the next commands. */
  nextRecord(changesets: readonly Uint8Array[]): QueuedRequest {
    const { request } = this
    const caller = request.proposal.subarray(commandHeaderBytes + commandsIn(request.proposal, 0).length)
    const packed = pack(changesets, commandHeaderBytes)
    const proposal = caller.length === 0 ? packed : concatBytes([packed, caller])
    proposal.set(request.proposal.subarray(0, commandHeaderBytes))
    writeU32(proposal, recordOffset.length, proposal.length)
    writeU16(proposal, commandOffset.count, changesets.length)
    writeU64(proposal, commandOffset.serial, this.serial)
    this.position += changesets.length
    const isWhole = changesets.length === this.commands.length
    return { ...request, proposal, done: isWhole ? request.done : result => this.#onResult(result) }
  }

  /** Gives all further records a `notAfter` that has passed, so that their session cancels the commands. */
  cancel(): void {
    const proposal = new Uint8Array(this.request.proposal)
    writeU64(proposal, commandOffset.notAfter, 1)
    this.request = { ...this.request, proposal }
  }

  /** Refuses the remaining commands. Earlier ones may be applied, and the session then answers their retry. */
  refuse(refused: RefusedWrite): null {
    this.#answer(this.position === 0 ? refused : { ...refused, fate: 'unknown' })
    return null
  }

  #onResult(result: WriteResult): void {
    if (result.kind === 'refused') return this.#answer(result)
    // If a session has expired between two records, the client must not take all its commands for unexecuted.
    if (result.kind !== 'answer' || result.answer.each === null) return this.#answer(partlyAnswered)
    for (const each of result.answer.each) {
      const { status, revision, answer, reason } = each
      this.#answersBytes += (answer?.length ?? 0) + (reason?.length ?? 0)
      // An answer is a view of its block, which it would keep in memory.
      if (this.#answersBytes <= answersBytesMax)
        this.#results.push({ ...each, answer: answer && new Uint8Array(answer) })
      else this.#results.push({ status, revision, answer: status === 0 ? null : answer })
    }
    const count = this.#results.length
    if (count < this.commands.length) return
    this.#answer({
      kind: 'answer',
      answer: { ...result.answer, serial: this.serial - count, count, each: this.#results }
    })
  }

  #answer(result: WriteResult): void {
    if (this.#isAnswered) return
    this.#isAnswered = true
    this.request.done(result)
  }
}
