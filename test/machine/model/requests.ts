// The requests that have reached the leader. Each answer and each fate must agree with the log.
import assert from 'node:assert/strict'
import { readU32, writeU32 } from '../../../lib/base/bytes.ts'
import { codeOfNumber, hasCode, type StrettoError } from '../../../lib/base/errors/errors.ts'
import type { RefusedWrite, WriteDone, WriteResult } from '../../../lib/node/write-result.ts'
import { type CommandResult, isForgotten, type RecordResult } from '../../../lib/protocol/command-result.ts'
import { type Caller, callerOf, proposalOffset, withCaller } from '../../../lib/protocol/record.ts'
import { checkUnavailable, type ModelCall, resultOf } from './calls.ts'
import type { Draws } from './draws.ts'
import type { AppendedRecord, ModelLeader } from './leader.ts'

export interface SentCall extends Pick<ModelCall, 'check'> {
  readonly serial: number
  /** Its first result in the log, which is final. */
  result: CommandResult | null
  isAnswered: boolean
}

export interface Session {
  readonly caller: Caller | null
  readonly calls: SentCall[]
  hasExpired: boolean
}

interface SentRequest {
  readonly session: Session
  readonly calls: readonly SentCall[]
  readonly isResolve: boolean
  readonly deadline: number
  readonly done?: WriteDone
}

interface Request extends SentRequest {
  /** What the log has made of its calls so far. */
  readonly results: CommandResult[]
  hasTakenEffect: boolean
  answer: WriteResult | null
}

export class Requests {
  readonly #draws: Draws
  readonly #leader: ModelLeader
  readonly #requests: Request[] = []

  constructor(draws: Draws, leader: ModelLeader) {
    this.#draws = draws
    this.#leader = leader
  }

  submit(bytes: Uint8Array, deadline: number, sent: SentRequest): void {
    const request: Request = { ...sent, results: [], hasTakenEffect: false, answer: null }
    const { caller } = request.session
    writeU32(bytes, proposalOffset.number, this.#requests.push(request) - 1)
    const proposal = caller === null ? bytes : withCaller(bytes, caller)
    this.#leader.submit({ proposal, deadline, forwarded: false, done: answer => this.#onAnswer(request, answer) })
  }

  onApplied(record: AppendedRecord, { serial, count, each, refused }: RecordResult): void {
    const request = this.#requests[readU32(record.proposal, proposalOffset.number)]!
    const { session, isResolve } = request
    assert.deepEqual(callerOf(record.proposal, 0), session.caller)
    if (count < request.calls.length) this.#draws.reached.add('a request with several records')
    if (refused !== null) {
      assert.ok(this.#draws.has('evicted sessions'), refused.text)
      session.hasExpired ||= refused.code === 'SESSION_EXPIRED'
      return
    }
    for (const [at, result] of each!.entries()) {
      const call = isResolve ? request.calls[at]! : session.calls[serial - 1 + at]!
      request.results.push(result)
      if (call.result === null) this.#checkFirstResult(call, result, request, record)
      else if (!isForgotten(result))
        assert.deepEqual([result.status, result.revision], [call.result.status, call.result.revision])
    }
  }

  /** Call it when the faults have ended, and the retries have had their time. */
  checkEnd(): void {
    let spaceRefusals = 0
    for (const { answer, hasTakenEffect } of this.#requests) {
      assert.ok(answer !== null, 'each request is answered')
      const refusal = answer.kind === 'answer' ? answer.answer.refused : (answer as RefusedWrite)
      if (refusal?.code === 'NO_SPACE') spaceRefusals++
      if (refusal === null || !hasTakenEffect) continue
      assert.equal(refusal.fate, 'unknown', 'a request that has taken effect is not called not-applied')
      this.#draws.reached.add('a refused request that has taken effect')
    }
    if (spaceRefusals > 0) this.#draws.reached.add('a refusal for lack of space')
  }

  #checkFirstResult(call: SentCall, result: CommandResult, request: Request, record: AppendedRecord): void {
    const draws = this.#draws
    call.result = result
    request.hasTakenEffect ||= result.status === 0
    if (result.answer === null && codeOfNumber(result.status) === 'TIMED_OUT') {
      assert.ok(request.isResolve || request.deadline < Infinity, 'only a call that may be late is cancelled')
      draws.reached.add('a cancelled call')
    } else if (result.answer === null) {
      assert.ok(draws.has('evicted sessions'), 'the leader foresees which commands the sessions skip')
      draws.reached.add('an outdated changeset')
    } else {
      assert.ok(record.time <= request.deadline, 'a late call does not run')
      const value = resultOf(result)
      if (!hasCode(value, 'UNAVAILABLE')) call.check(value, record)
      else checkUnavailable(draws, value as StrettoError)
    }
  }

  #onAnswer(request: Request, result: WriteResult): void {
    const { calls, isResolve, results } = request
    assert.equal(request.answer, null, 'a request is answered once')
    request.answer = result
    request.done?.(result)
    if (result.kind !== 'answer' || result.answer.each === null) {
      const hasCause = this.#draws.has(
        'elections',
        'handovers',
        'full disk',
        'evicted sessions',
        'lost requests',
        'lost connections'
      )
      return assert.ok(hasCause, 'a request is refused only for a cause')
    }
    const { serial, count, each } = result.answer
    assert.deepEqual([serial, count], [isResolve ? 0 : calls[0]!.serial, calls.length])
    assert.deepEqual(each.map(textOf), results.map(textOf))
    for (const call of calls) call.isAnswered = true
  }
}

function textOf({ status, revision, answer, reason }: CommandResult): string {
  return [status, revision, answer && Buffer.from(answer).toString('hex'), reason].join()
}
