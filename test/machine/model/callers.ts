// Callers that send, lose, repeat and resolve batches in every way that the protocol allows, which is more than the
// production client (`clients.ts`) does.
import assert from 'node:assert/strict'
import { pack } from '../../../lib/protocol/msgpack.ts'
import {
  commandHeaderBytes,
  commandsIn,
  inOrderFlag,
  proposalOffset,
  recordKind,
  writeCommandHeader
} from '../../../lib/protocol/record.ts'
import { resolveProposal, sessionOf } from '../../helpers/machine/machine-harness.ts'
import { drawCall, type ModelCall } from './calls.ts'
import type { Draws } from './draws.ts'
import type { ModelLeader } from './leader.ts'
import type { Requests, SentCall, Session } from './requests.ts'
import type { SequentialModel } from './sequential-model.ts'

interface CallerSession extends Session {
  readonly id: Uint8Array
  readonly isOrdered: boolean
  readonly calls: (SentCall & ModelCall)[]
}

export class Callers {
  readonly #draws: Draws
  readonly #leader: ModelLeader
  readonly #model: SequentialModel
  readonly #sessions: CallerSession[] = []
  readonly #requests: Requests

  constructor(draws: Draws, leader: ModelLeader, model: SequentialModel, requests: Requests) {
    this.#requests = requests
    this.#draws = draws
    this.#leader = leader
    this.#model = model
  }

  get #openSessions(): CallerSession[] {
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

  checkEnd(): void {
    for (const session of this.#openSessions) assert.equal(floorOf(session), session.calls.length, 'each call ends')
  }

  #openSession(): CallerSession {
    const number = this.#sessions.length + 1
    const id = sessionOf(Math.floor(this.#leader.time.now), number)
    const caller = this.#draws.pick([null, { user: number, credential: 7 }])
    this.#sessions.push({ id, caller, isOrdered: this.#draws.chance(0.7), calls: [], hasExpired: false })
    return this.#sessions.at(-1)!
  }

  #send(session: CallerSession, calls: CallerSession['calls']): void {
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
    this.#requests.submit(proposal, deadline, request)
  }

  #resolve(session: CallerSession, call: SentCall): void {
    const request = { session, calls: [call], isResolve: true, deadline: Infinity }
    this.#requests.submit(resolveProposal(session.id, [call.serial]), Infinity, request)
  }
}

function floorOf({ calls }: Session): number {
  const unanswered = calls.findIndex(({ isAnswered }) => !isAnswered)
  return unanswered < 0 ? calls.length : unanswered
}
