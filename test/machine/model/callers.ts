// Clients that send, lose, repeat and resolve batches of calls. Each answer and each fate must agree with the log.
import assert from 'node:assert/strict'
import { readU32, writeU32 } from '../../../lib/base/bytes.ts'
import { codeOfNumber, hasCode, type StrettoError } from '../../../lib/base/errors.ts'
import type { RefusedWrite, WriteResult } from '../../../lib/node/write-result.ts'
import { type CommandResult, isForgotten, type RecordResult } from '../../../lib/protocol/command-result.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import {
  type Caller,
  callerOf,
  commandHeaderBytes,
  commandsIn,
  inOrderFlag,
  proposalOffset,
  recordKind,
  withCaller,
  writeCommandHeader
} from '../../../lib/protocol/record.ts'
import { resolveProposal, sessionOf } from '../../helpers/machine/machine-harness.ts'
import { checkUnavailable, drawCall, type ModelCall, resultOf } from './calls.ts'
import type { Draws } from './draws.ts'
import type { AppendedRecord, ModelLeader } from './leader.ts'
import type { SequentialModel } from './sequential-model.ts'

interface SentCall extends ModelCall {
  readonly serial: number
  /** Its first result in the log, which is final. */
  result: CommandResult | null
  isAnswered: boolean
}

interface Session {
  readonly id: Uint8Array
  readonly caller: Caller | null
  readonly isOrdered: boolean
  readonly calls: SentCall[]
  hasExpired: boolean
}

interface Request {
  readonly session: Session
  readonly calls: readonly SentCall[]
  readonly isResolve: boolean
  readonly deadline: number
  /** What the log has made of its calls so far. */
  readonly results: CommandResult[]
  hasTakenEffect: boolean
  answer: WriteResult | null
}

export class Callers {
  readonly #draws: Draws
  readonly #leader: ModelLeader
  readonly #model: SequentialModel
  readonly #sessions: Session[] = []
  readonly #requests: Request[] = []

  constructor(draws: Draws, leader: ModelLeader, model: SequentialModel) {
    this.#draws = draws
    this.#leader = leader
    this.#model = model
  }

  get #openSessions(): Session[] {
    return this.#sessions.filter(({ hasExpired }) => !hasExpired)
  }

  act(): void {
    const draws = this.#draws
    const session = this.#openSessions[draws.below(3)] ?? this.#openSession()
    const { calls } = session
    // A repetition may overlap the requests before it in any way.
    const first = Math.max(0, calls.length - (draws.chance(0.2) ? draws.below(8) : 0))
    for (let left = draws.pick([1, 1, 3, 7]); left > 0; left--) {
      const call = drawCall(draws, this.#model, `${this.#sessions.indexOf(session)}-${calls.length}`)
      calls.push({ ...call, serial: calls.length + 1, result: null, isAnswered: false })
    }
    if (draws.strikes('lost requests', 0.15)) this.#resolve(session, draws.pick(calls.slice(-8)))
    if (!draws.strikes('lost requests', 0.15)) this.#send(session, calls.slice(first))
    if (draws.chance(0.15)) this.retry()
  }

  /** Sends all unanswered calls again. */
  retry(): void {
    for (const session of this.#openSessions) {
      const calls = session.calls.slice(floorOf(session))
      if (calls.length > 0) this.#send(session, calls)
    }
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
    assert.equal(this.#leader.counters.refusedSpace, spaceRefusals)
    if (spaceRefusals > 0) this.#draws.reached.add('a refusal for lack of space')
    for (const session of this.#openSessions) assert.equal(floorOf(session), session.calls.length, 'each call ends')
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

  #openSession(): Session {
    const number = this.#sessions.length + 1
    const id = sessionOf(Math.floor(this.#leader.time.now), number)
    const caller = this.#draws.pick([null, { user: number, credential: 7 }])
    this.#sessions.push({ id, caller, isOrdered: this.#draws.chance(0.7), calls: [], hasExpired: false })
    return this.#sessions.at(-1)!
  }

  #send(session: Session, calls: readonly SentCall[]): void {
    const draws = this.#draws
    const drawLimit = (): number | null =>
      draws.strikes('short timeouts', 0.15) ? Math.floor(this.#leader.time.now) + draws.pick([0, 1, 30]) : null
    const [notAfter, deadline] = [drawLimit(), drawLimit() ?? Infinity]
    const commands = calls.map(({ bytes }) => bytes)
    const proposal = pack(commands, commandHeaderBytes)
    const header = { session: session.id, count: calls.length, serial: calls[0]!.serial, floor: floorOf(session) }
    writeCommandHeader(proposal, recordKind.command, { ...header, notAfter: notAfter ?? 0 }, 0)
    proposal[proposalOffset.flags] = session.isOrdered ? inOrderFlag : 0
    assert.equal(
      this.#leader.machine.isAdministrative(commandsIn(proposal, 0), 'commands'),
      calls.some(({ isAdministrative }) => isAdministrative),
      'a batch needs an administrator if any of its calls does'
    )
    const request = { session, calls, isResolve: false, deadline: Math.min(deadline, notAfter ?? Infinity) }
    this.#submit(proposal, deadline, request)
  }

  #resolve(session: Session, call: SentCall): void {
    const request = { session, calls: [call], isResolve: true, deadline: Infinity }
    this.#submit(resolveProposal(session.id, [call.serial]), Infinity, request)
  }

  #submit(bytes: Uint8Array, deadline: number, sent: Omit<Request, 'results' | 'hasTakenEffect' | 'answer'>): void {
    const request: Request = { ...sent, results: [], hasTakenEffect: false, answer: null }
    const { caller } = request.session
    writeU32(bytes, proposalOffset.number, this.#requests.push(request) - 1)
    const proposal = caller === null ? bytes : withCaller(bytes, caller)
    this.#leader.submit({ proposal, deadline, forwarded: false, done: answer => this.#onAnswer(request, answer) })
  }

  #onAnswer(request: Request, result: WriteResult): void {
    const { calls, isResolve, results } = request
    assert.equal(request.answer, null, 'a request is answered once')
    request.answer = result
    if (result.kind !== 'answer' || result.answer.each === null) {
      const hasCause = this.#draws.has('elections', 'handovers', 'full disk', 'evicted sessions', 'lost requests')
      return assert.ok(hasCause, 'a request is refused only for a cause')
    }
    const { serial, count, each } = result.answer
    assert.deepEqual([serial, count], [isResolve ? 0 : calls[0]!.serial, calls.length])
    assert.deepEqual(each.map(textOf), results.map(textOf))
    for (const call of calls) call.isAnswered = true
  }
}

function floorOf({ calls }: Session): number {
  const unanswered = calls.findIndex(({ isAnswered }) => !isAnswered)
  return unanswered < 0 ? calls.length : unanswered
}

function textOf({ status, revision, answer, reason }: CommandResult): string {
  return [status, revision, answer && Buffer.from(answer).toString('hex'), reason].join()
}
