// A backlog of calls that compute as soon as they are admitted, as the stopped first runs of `transact` do.
//
// Such a call delays the turns of all others. So only as many are admitted as take a fifth of the timeout, and in a
// surplus only those that have enough time left for that.
import { Backlog, type BacklogPlace, type TimeLimit, type Waiter, type WaitOutcome } from '../../base/backlog.ts'
import { targetShare } from '../../base/overload-detector.ts'

/** This many calls may be admitted whatever they cost, because their turns measure that cost. */
const costlyCallsMin = 16

export interface CostlyWaiter extends Waiter {
  /** Its CPU time, if it begins to compute when it is admitted, before its turn. Infinity until that is measured. */
  readonly costMs?: number
}

/** Admits calls by their cost, besides their number. */
export class CostlyBacklog extends Backlog {
  /** A call has expired between its admission and its turn, since the last one was served. */
  #isWasting = false

  override leave(place: BacklogPlace, outcome: WaitOutcome): void {
    const hasHadTurn = outcome === 'served' || (outcome === 'expired' && place.isAdmitted)
    if (hasHadTurn && !place.hasLeft) this.#isWasting = outcome === 'expired'
    super.leave(place, outcome)
  }

  /** True if this many calls of this cost would keep a further one waiting for too long. */
  protected exceedsTarget(calls: number, costMs: number, call: TimeLimit): boolean {
    return calls >= costlyCallsMin && calls * costMs > targetShare * this.limitOf(call).timeoutMs
  }

  protected override mustWait(waiter: CostlyWaiter, admitted: number): boolean {
    const { costMs = 0 } = waiter
    return costMs > 0 && this.exceedsTarget(admitted, costMs, waiter)
  }

  protected override isAboutToExpire(waiter: CostlyWaiter): boolean {
    const { costMs = 0 } = waiter
    const limit = this.limitOf(waiter)
    const leftMs = limit.deadline - this.env.now()
    // The oldest costly calls would use up the CPU time, and then expire behind the work of the admitted ones.
    const hasSurplus = costMs < Infinity && this.length * costMs > limit.timeoutMs
    if (hasSurplus && leftMs < 2 * Math.min(this.width * costMs, targetShare * limit.timeoutMs)) return true
    // Other work can make a turn take far longer than its cost. If none began, no overload would ever be detected.
    if (costMs > 0 && this.#isWasting && this.hasExpired(limit)) return leftMs < (1 - targetShare) * limit.timeoutMs
    return super.isAboutToExpire(waiter)
  }
}
