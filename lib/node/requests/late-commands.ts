// Decides which commands a leader cancels instead of executing them, because nobody would receive their results.
//
// Each connection may always send one request, so enough clients can keep the queue longer than their timeout. Its
// first request is then always about to expire, and every command is applied just after its caller has given up. So the
// commands of a request that have not run yet are cancelled in three cases:
//
// 1. Its deadline has passed.
// 2. The leader is overloaded, and the request has too little time left for its rule, its commit and the way back.
//    `Backlog` detects the overload, so a burst, a pause or a few slow rules never count. The overload ends once no
//    request has been late for a whole timeout.
// 3. The request has run for several turns, cannot end in time at its pace, and is near its deadline. It has only one
//    answer, so the callers of its executed commands would otherwise get none either.
//
// Unlike other users of `Backlog`, the leader refuses no new request. Flow control hides how many calls wait at the
// clients, so callers who retry immediately would keep such refusals going after the overload.
import { Backlog } from '../../base/backlog.ts'
import type { Env } from '../../base/env.ts'
import type { WriteDone } from '../write-result.ts'

/** The time that is left for the way to the caller, as shares of a timeout. */
const reserveShare = { overload: 1 / 4, longRequest: 1 / 10 } as const
/** A request that has used less of its timeout always runs, so that the estimates are renewed. */
const freshShare = 1 / 4
/** Fewer commands say too little about the pace of the others in their request. */
const paceCommandsMin = 3

/** How far a request has come. */
export interface RequestProgress {
  readonly timeoutMs: number
  readonly deadline: number
  readonly executedCommands: number
  readonly remainingCommands: number
}

/** Watches the requests of a leader, and knows how long rules and commits take. */
export class LateCommands {
  readonly #env: Pick<Env, 'now'>
  #backlog: Backlog | null = null
  #overload: { readonly timeoutMs: number; lateAt: number } | null = null
  #commandMs = 0
  #commitMs = 0

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  /** Notes a new request, and returns the callback that must get its result instead of `done`. */
  track(timeoutMs: number, deadline: number, done: WriteDone): WriteDone {
    this.#backlog ??= new Backlog(this.#env, { onEmpty: () => (this.#backlog = null) })
    const backlog = this.#backlog
    const place = backlog.join({ timeoutMs, deadline, shed: keepInOrder })
    return result => {
      const now = this.#env.now()
      if (backlog === this.#backlog) {
        backlog.leave(place, now >= deadline ? 'expired' : result.kind === 'refused' ? 'cancelled' : 'served')
        if (backlog.isOverloaded) this.#beginOverload(timeoutMs, now)
      }
      done(result)
    }
  }

  onExecuted(commands: number, ms: number): void {
    this.#commandMs = ms / commands
    this.#backlog?.noteProgress()
  }

  onCommitted(ms: number): void {
    this.#commitMs = ms
  }

  onCancelled(now: number): void {
    if (this.#isOverloaded(now)) this.#overload!.lateAt = now
  }

  isLate({ timeoutMs, deadline, executedCommands, remainingCommands }: RequestProgress, now: number): boolean {
    if (deadline <= now) return true
    if (deadline - now > (1 - freshShare) * timeoutMs) return false
    const spareMs = deadline - now - this.#commitMs - this.#commandMs
    if (this.#isOverloaded(now) && spareMs < reserveShare.overload * this.#overload!.timeoutMs) return true
    const endsLate = executedCommands >= paceCommandsMin && spareMs < (remainingCommands - 1) * this.#commandMs
    return endsLate && spareMs < reserveShare.longRequest * timeoutMs
  }

  #isOverloaded(now: number): boolean {
    return this.#overload !== null && now - this.#overload.lateAt < this.#overload.timeoutMs
  }

  /** A new backlog then detects whether more patient requests expire too. */
  #beginOverload(timeoutMs: number, now: number): void {
    const earlierMs = this.#isOverloaded(now) ? this.#overload!.timeoutMs : 0
    this.#overload = { timeoutMs: Math.max(earlierMs, timeoutMs), lateAt: now }
    this.#backlog = null
  }
}

/** A request that the backlog sheds stays in the queue, because its session needs all its requests in order. */
function keepInOrder(): void {}
