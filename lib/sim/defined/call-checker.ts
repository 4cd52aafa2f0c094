// Checks the result of each call of a defined machine against the committed history.
//
// The log already orders the calls, so the check of linearizability does not search for an order. It records the
// highest revision that any client has seen when a call begins. The call must take effect at that revision or later.
import { equalBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { Proposed } from '../../client/machine-client.ts'
import type { ResolutionOf } from '../../client/results.ts'
import { unpackCall } from '../../machine/calls.ts'
import { keptAnswerBytesMax } from '../../protocol/command-result.ts'
import { Violation } from '../oracle/violation.ts'
import { type CommittedHistory, fingerprintOf } from './committed-history.ts'

/** Checks the answers, fates and order of the calls of all clients (IE2). */
export class CallChecker {
  readonly #history: CommittedHistory
  readonly #fail: (violation: Violation) => void
  readonly #acknowledged = new Set<number>()
  readonly #resolvedAsNotApplied = new Set<string>()
  /** How often each call was made and has not ended as `not-applied`, by its fingerprint. */
  readonly #possible = new Map<string, number>()
  #seen = 1

  /** @param fail - Ends the run. A program could catch a violation that is thrown. */
  constructor(history: CommittedHistory, fail: (violation: Violation) => void) {
    this.#history = history
    this.#fail = fail
  }

  async propose(command: Uint8Array, send: () => Promise<Proposed>): Promise<Proposed> {
    const [call, seen] = [fingerprintOf(command), this.#seen]
    this.#count(call, 1)
    try {
      const result = await send()
      const { revision } = result
      const what = `the command ${unpackCall(command).name} at revision ${revision}`
      const isOwn = this.#history.commands.get(revision)?.calls.has(call) === true && !this.#acknowledged.has(revision)
      this.#checkResult(what, result, isOwn)
      if (revision <= seen) this.#report(`${what} began after a client had seen revision ${seen}`)
      this.#acknowledged.add(revision)
      return result
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      if (error.fate === 'not-applied') this.#count(call, -1)
      if (error.answer !== undefined) this.#checkRead(command, error.answer, seen)
      throw error
    }
  }

  async query(call: Uint8Array, isStale: boolean, send: () => Promise<Uint8Array>): Promise<Uint8Array> {
    const seen = isStale ? 1 : this.#seen
    const reply = await send()
    this.#checkRead(call, reply, seen)
    return reply
  }

  onResolved(operationId: string, outcome: ResolutionOf<Proposed>): void {
    if (outcome === 'not-applied') this.#resolvedAsNotApplied.add(operationId)
    if (typeof outcome === 'string') return
    const isOwn = this.#history.commands.get(outcome.applied.revision)?.operationId === operationId
    this.#checkResult(`the resolved command ${operationId}`, outcome.applied, isOwn)
  }

  /** Call it once, at the end of the run. @throws Violation */
  checkFates(): void {
    for (const [revision, { operationId, calls }] of this.#history.commands) {
      const isSurplus = calls.size === 1 && this.#count([...calls][0]!, -1) < 0
      if (isSurplus || this.#resolvedAsNotApplied.has(operationId))
        throw new Violation(
          'IE2',
          `the command at revision ${revision} is a repetition, or was reported as not applied`
        )
    }
  }

  #count(call: string, change: number): number {
    const count = (this.#possible.get(call) ?? 0) + change
    this.#possible.set(call, count)
    return count
  }

  #checkResult(what: string, { revision, answer }: Proposed, isOwn: boolean): void {
    if (!isOwn) return this.#report(`${what} is acknowledged, but not committed`)
    const committed = this.#history.commands.get(revision)!.answer
    const isRight = answer === null ? committed.length > keptAnswerBytesMax : equalBytes(answer, committed)
    if (!isRight) this.#report(`${what} has another result than the committed one`)
    this.#seen = Math.max(this.#seen, revision)
  }

  #checkRead(call: Uint8Array, answer: Uint8Array, seen: number): void {
    let earliest = Number.POSITIVE_INFINITY
    for (const revision of this.#history.revisionsOfRead(fingerprintOf(call), answer))
      if (revision >= seen) earliest = Math.min(earliest, revision)
    if (Number.isFinite(earliest)) this.#seen = Math.max(this.#seen, earliest)
    else this.#report(`the answer to ${unpackCall(call).name} comes from no committed state since revision ${seen}`)
  }

  #report(text: string): void {
    this.#fail(new Violation('IE2', text))
  }
}
