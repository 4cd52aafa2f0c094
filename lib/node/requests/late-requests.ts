// Decides which commands and queries a node cancels instead of running them, because nobody would get their results.
//
// Each connection may always send one request, so enough clients can keep the queue longer than their timeout. Its
// first request is then always about to expire, and every command is applied just after its caller has given up. So the
// commands of a request that have not run yet are cancelled in three cases:
//
// 1. Its deadline has passed.
// 2. The node is overloaded, and the request has too little time left for its rule, its commit and the way back.
//    `Backlog` detects the overload, so a burst, a pause or a few slow rules never count. The overload ends once no
//    request has been late for a whole timeout.
// 3. The request has run for several turns, cannot end in time at its pace, and is near its deadline. It has only one
//    answer, so the callers of its executed commands would otherwise get none either.
//
// Unlike other users of `Backlog`, this one refuses no new request. Flow control hides how many calls wait at the
// clients, so callers who retry immediately would keep such refusals going after the overload.
import { Backlog } from '../../base/backlog.ts'
import type { Env } from '../../base/env.ts'
import type { WriteDone } from '../write-result.ts'

/** Cheaper commands and queries cause no overload that is worth keeping account of. */
export const costlyMs = 0.1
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
  /** These are given for a request that runs in several turns. */
  readonly executedCommands?: number
  readonly remainingCommands?: number
}

/** Watches the requests of one queue, and knows how long rules and commits take. */
export class LateRequests {
  readonly #env: Pick<Env, 'now'>
  #backlog: Backlog | null = null
  #overload: { readonly timeoutMs: number; lateAt: number } | null = null
  #commandMs = 0
  #commitMs = 0

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  /** Notes a new write, and returns the callback that must get its result instead of `done`. */
  track(timeoutMs: number, deadline: number, done: WriteDone): WriteDone {
    const leave = this.join(timeoutMs, deadline)
    return result => {
      leave(result.kind !== 'refused')
      done(result)
    }
  }

  /** Notes a new request, and returns the function that must be called at its end. */
  join(timeoutMs: number, deadline: number): (isServed: boolean) => void {
    this.#backlog ??= new Backlog(this.#env, { onEmpty: () => (this.#backlog = null) })
    const backlog = this.#backlog
    const place = backlog.join({ timeoutMs, deadline, shed: keepInOrder })
    return isServed => {
      if (backlog !== this.#backlog) return
      const now = this.#env.now()
      backlog.leave(place, now >= deadline ? 'expired' : isServed ? 'served' : 'cancelled')
      if (backlog.isOverloaded) this.#beginOverload(timeoutMs, now)
    }
  }

  onExecuted(commands: number, ms: number): void {
    this.#commandMs = ms / commands
    this.#backlog?.noteProgress()
  }

  onCommitted(ms: number): void {
    this.#commitMs = ms
  }

  /** Decides whether a request that is next in its queue is cancelled. */
  cancels(request: RequestProgress, now: number): boolean {
    const isLate = this.#isLate(request, now)
    if (isLate && this.#isOverloaded(now)) this.#overload!.lateAt = now
    return isLate
  }

  #isLate({ timeoutMs, deadline, executedCommands = 0, remainingCommands = 1 }: RequestProgress, now: number): boolean {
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
