// Callers that wait for a membership change; each is called back when the change is committed, refused or lost.
import type { Done } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { Input, MembershipChangeResult } from '../../raft/interface.ts'
import type { Index, Membership } from '../../raft/types.ts'

/** The callbacks of pending membership changes, by their ticket. */
export class PendingMembershipChanges {
  readonly #waiting = new Map<number, Done<Index>>()
  #tickets = 0

  /** Returns the input for the Raft core; `done` is called with the result of the change. */
  begin(target: Membership, done: Done<Index>): Input {
    const ticket = ++this.#tickets
    this.#waiting.set(ticket, done)
    return { kind: 'change', ticket, target }
  }

  settle(result: MembershipChangeResult): void {
    const done = this.#waiting.get(result.ticket)!
    this.#waiting.delete(result.ticket)
    if (result.kind === 'settled') done(null, result.index)
    else done(faultOf(result), 0)
  }

  /** The run of the node ends. A change may already have been proposed, and the next leader then completes it. */
  refuseAll(): void {
    const waiting = [...this.#waiting.values()]
    this.#waiting.clear()
    const error = new StrettoError('STOPPED', 'the node stopped before the change was committed', { fate: 'unknown' })
    for (const done of waiting) done(error, 0)
  }
}

function faultOf(result: Exclude<MembershipChangeResult, { kind: 'settled' }>): StrettoError {
  if (result.kind === 'lost') {
    return new StrettoError('NOT_LEADER', 'leadership was lost before the change was committed', { fate: 'unknown' })
  }
  if (result.wait) return new StrettoError('UNAVAILABLE', result.text, { fate: 'not-applied', retryAfterMs: 100 })
  return new StrettoError('CONDITION_FAILED', result.text)
}
