// Reports administrative acts and refusals, and with `--audit writes` each change of data: who, from where, and what.

import { readU16 } from '../../base/bytes.ts'
import type { Env } from '../../base/env.ts'
import type { StrettoError } from '../../base/errors.ts'
import { codeOfNumber, type ErrorCode } from '../../base/errors.ts'
import { LineLimit } from '../../node/run/log.ts'
import type { WriteOutcome } from '../../node/run/write-outcome.ts'
import type { CommandResult } from '../../protocol/command-result.ts'
import { type AuthChange, isNotable } from '../../protocol/kv/auth.ts'
import type { Command, TxnOperation } from '../../protocol/kv/commands.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import { type Caller, commandOffset, commandsIn, recordKind, recordOffset } from '../../protocol/record.ts'
import { readCommands } from '../../state/kv/commands/command-table.ts'
import { prefixOf } from '../key-prefix.ts'

export interface AuditLine {
  /** Null without a login. */
  readonly user: string | null
  /** `address:port` of the client, over HTTP without the port; empty if unknown. */
  readonly address: string
  readonly action: string
  /** The user, role, token or member concerned, or the prefix of the key. */
  readonly target: string
  /** Error code; null for what was done. */
  readonly refused: ErrorCode | null
  /** Number of refusals that were not logged since the last line. */
  readonly suppressed: number
}

interface AuditParts {
  readonly env: Pick<Env, 'now'>
  /** Each change of data is reported, too. */
  readonly writes: boolean
  readonly nameOf: (caller: Caller) => string | null
  readonly log: (line: AuditLine) => void
}

/** What an HTTP request does with its key. */
export type KeyAction = 'get' | 'put' | 'delete'

/**
 * The address that a node sees of its own client for keys over HTTP. What that client does is not reported:
 * `keyRequest` reports each HTTP request.
 */
export const keysOverHttp = 'http'

/** Where a request comes from. */
export interface AuditSource {
  readonly caller: Caller | null
  readonly address: string
}

/** Refusals in one second; administrative acts are always logged. */
const refusalsPerSecondMax = 20
/** Requests about members that change nothing, or that nodes send on their own. */
const silentRequests: ReadonlySet<unknown> = new Set(['members', 'plan', 'join', 'move', 'secret'])

/** The audit log of a node. */
export class Audit {
  readonly #parts: AuditParts
  readonly #refusals = new LineLimit(refusalsPerSecondMax, 1_000)

  constructor(parts: AuditParts) {
    this.#parts = parts
  }

  /** @param frame - A record as it came from the client. */
  write(source: AuditSource, frame: Uint8Array, { refused, each }: WriteOutcome): void {
    if (refused !== 0 || !(this.#parts.writes || each.some(isNotableOutcome))) return
    if (frame[recordOffset.kind] !== recordKind.command || source.address === keysOverHttp) return
    const commands = readCommands(commandsIn(frame, 0), readU16(frame, commandOffset.count))
    for (const [at, command] of commands.entries()) {
      const outcome = each[at] ?? null
      if (!this.#parts.writes && !isNotableOutcome(outcome)) continue
      const status = outcome?.status ?? 0
      this.#report(source, ...subjectOf(command), status === 0 ? null : codeOfNumber(status))
    }
  }

  /** A request about the cluster, such as a change of its members. */
  request(source: AuditSource, [name, target]: readonly MsgpackValue[], error: StrettoError | null): void {
    if (silentRequests.has(name) || (error === null && name === 'upgrade' && target === false)) return
    this.#report(source, String(name), typeof target === 'string' ? target : '', error?.code ?? null)
  }

  /** A read, a watch or an HTTP request with this error. `target`: by default the key that its message names. */
  refused(source: AuditSource, action: string, { code, message }: StrettoError, target?: string): void {
    if (!isDenial(code) || source.address === keysOverHttp) return
    this.#report(source, action, target ?? prefixIn(message), code)
  }

  /** An HTTP request for a key, once it has its answer. `refused`: null if it was done. */
  keyRequest(source: AuditSource, action: KeyAction, target: string, refused: ErrorCode | null): void {
    if (isDenial(refused) || (this.#parts.writes && action !== 'get')) this.#report(source, action, target, refused)
  }

  done(source: AuditSource, action: string): void {
    this.#report(source, action, '', null)
  }

  #report({ caller, address }: AuditSource, action: string, target: string, refused: ErrorCode | null): void {
    if (refused !== null && !this.#refusals.admits(this.#parts.env.now())) return
    const user = caller === null ? null : this.#parts.nameOf(caller)
    this.#parts.log({ user, address, action, target, refused, suppressed: this.#refusals.takeSuppressed() })
  }
}

function isDenial(code: ErrorCode | null): boolean {
  return code === 'PERMISSION_DENIED' || code === 'UNAUTHENTICATED'
}

/** Messages quote the key, whose prefix is enough here. */
function prefixIn(message: string): string {
  const [, key = ''] = /"((?:[^"\\]|\\.)*)"/.exec(message) ?? []
  return key.slice(0, key.lastIndexOf('/') + 1)
}

/** Formats a line as text. */
export function auditText({ user, address, action, target, refused }: AuditLine): string {
  const who = user === null ? 'a client without a login' : `user '${user}'`
  const what = target === '' ? action : `${action} ${JSON.stringify(target)}`
  return `${who} at ${address}: ${what}${refused === null ? '' : `, refused: ${refused}`}`
}

function isNotableOutcome(outcome: CommandResult | null): boolean {
  return outcome !== null && outcome.answer !== null && isNotable(outcome.answer)
}

/** Returns the name of a change as it is written on the command line, such as `user grant-role`. */
function actionOf({ verb }: AuthChange): string {
  const [, subject = 'auth', act = verb] = /^(user|role|token)([A-Z]\w+)$/.exec(verb) ?? []
  return `${subject} ${act.replaceAll(/\B[A-Z]/g, '-$&').toLowerCase()}`
}

/** The action and what it concerns. */
function subjectOf(command: Command | TxnOperation): readonly [action: string, target: string] {
  if (command.op === 'auth') return [actionOf(command.change), 'name' in command.change ? command.change.name : '']
  if (command.op === 'quota') return [command.op, prefixOf(command.prefix)]
  if ('key' in command) return [command.op, prefixOf(command.key)]
  if ('from' in command) return [command.op, prefixOf(command.from)]
  if (command.op !== 'txn') return [command.op, '']
  const first = [...command.onTrue, ...command.onFalse][0]
  const compared = command.compares[0]
  return [command.op, first === undefined ? prefixOf(compared?.from ?? null) : subjectOf(first)[1]]
}
