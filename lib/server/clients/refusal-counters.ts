// Counts the calls that a node has not served, by their reason.
//
// A refusal is counted once, where its answer leaves the node: at a client's connection, at HTTP, or at etcd's API. The
// clients behind the last two run inside the node, and may retry or refuse a call themselves.
import { codeOfNumber, type ErrorCode, type ErrorReason } from '../../base/errors/errors.ts'
import type { WriteOutcome } from '../../node/run/write-outcome.ts'
import type { ServerMachine } from '../../node/server-machine.ts'
import { reasonOfAnswer } from '../../protocol/machine/call-failure.ts'
import { kindOf } from '../../state/machine-kind.ts'

type Counter = keyof RefusalCounters['counters']

/** The other codes, such as that of a failed condition, are the results of calls that were served. */
const counterOfCode: Readonly<Partial<Record<ErrorCode, Counter>>> = {
  OVERLOADED: 'refusedOverload',
  TIMED_OUT: 'refusedLate',
  UNAVAILABLE: 'refusedUnavailable',
  NOT_LEADER: 'refusedUnavailable',
  STOPPED: 'refusedUnavailable',
  NO_SPACE: 'refusedSpace',
  BAD_REQUEST: 'refusedInvalid',
  TOO_LARGE: 'refusedInvalid'
}

/** The counters of refusals, which all entrances of a node share. */
export class RefusalCounters {
  readonly counters = {
    refusedOverload: 0,
    refusedLate: 0,
    refusedSuspended: 0,
    refusedUnavailable: 0,
    refusedSpace: 0,
    refusedInvalid: 0
  }

  count({ code, reason }: { readonly code: ErrorCode; readonly reason?: ErrorReason | undefined }, calls = 1): void {
    const counter = reason === 'rule-suspended' ? 'refusedSuspended' : counterOfCode[code]
    // A function with a bug has run, and has a counter of its own.
    if (counter !== undefined && reason !== 'rule-failed') this.counters[counter] += calls
  }

  countWrite({ refused, each }: WriteOutcome, commands: number, server: ServerMachine | null): void {
    if (refused !== 0) return this.count({ code: codeOfNumber(refused) }, commands)
    const isDefined = server !== null && kindOf(server.machine).name === 'defined'
    for (const result of each) {
      if (result === null || result.status === 0) continue
      const code = codeOfNumber(result.status)
      if (result.answer === null) this.count({ code })
      // With any other machine, an answer shows that the command has run.
      else if (isDefined && code in counterOfCode) this.count({ code, reason: reasonOfAnswer(result.answer) })
    }
  }
}
