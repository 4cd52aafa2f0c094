// Decides whether more calls arrive for one resource than it can serve in time. It has three states:
//
//   calm        A burst that ends in time, a pause and one long turn all leave it here.
//   suspected   A call has run out of time, although others were served all along, and clearly more wait than were
//               served meanwhile. Nothing is refused, because after a short slowness the others can still end in time.
//   overloaded  Calls have then kept expiring for half of their timeout, and the surplus is still there. If they are so
//               many that they cause the slowness, it cannot pass, and the suspicion is enough. A call with a longer
//               timeout than any that has run out is never refused. This ends once nothing was refused for a while.
import type { Env } from './env.ts'

/** What counts as an overload, and whom it concerns. */
export interface BacklogThresholds {
  /** This many calls must wait for each one that was served during the wait of an expired call. */
  readonly surplusMin: number
  /** Timeouts that differ by less than this factor count as the same. */
  readonly timeoutTolerance: number
  /** This many calls may always wait, so that the resource is not idle between two of them. */
  readonly lengthMin: number
}

export const defaultThresholds: BacklogThresholds = { surplusMin: 1.1, timeoutTolerance: 1.05, lengthMin: 3 }

// The times of the rule, as shares of a call's timeout.
/** An expired call that has waited less than this has lost its time elsewhere. */
const waitShare = 1 / 2
/** Calls that expire within this time of each other belong to one burst, which proves nothing about later ones. */
const burstShare = 1 / 10
/** A resource that serves nobody for this long has paused. */
const pauseShare = 1 / 2
/** Calls must keep expiring for this long, and without a gap of this length. A shorter slowness may pass. */
const lastingShare = 1 / 2
/** Under overload, a new call waits for this long. Such a backlog drains within a timeout at 0.8 of the capacity. */
export const targetShare = 1 / 5
/** Without a refusal for this long, the overload is over. */
const quietShare = 1 / 10
/** At a slow resource, the quiet time lasts for at least this many turns. */
const quietTurns = 4

/** Calls that take the CPU time of their process while they wait. */
export interface Crowd {
  /** So many calls wait that they slow down their service. An overload then lasts for as long as their number grows. */
  readonly isCrowded: boolean
  /** The calls may leave no time to serve any of them, so a pause in an overload is no reason to accept more. */
  readonly isStarved: boolean
  /** The calls that arrive take the time that is needed to serve them. The counts are those of the last timeout. */
  isSwamped(waiting: number, served: number, timeoutMs: number): boolean
}

/** The calls that wait now. */
interface WaitingCalls {
  length(): number
  oldestJoinedAt(): number | undefined
  /** How many have a deadline after this time. */
  countOutliving(time: number): number
  crowd(): Crowd | null
}

/** The wait of a call that has ended. */
interface Wait {
  readonly joinedAt: number
  /** The value of `served` when it joined. */
  readonly servedBefore: number
  /** Null if its turn has not begun. */
  readonly beganAt: number | null
}

interface Suspicion {
  readonly since: number
  /** How many calls had been served when it began. */
  readonly servedBefore: number
  /** The pace at that time. Wasted turns make a later one look far slower than the resource is. */
  readonly msPerCall: number
  expiries: number
  lastExpiryAt: number
}

/** Watches how the calls of one backlog end. */
export class OverloadDetector {
  served = 0
  readonly #env: Pick<Env, 'now'>
  readonly #thresholds: BacklogThresholds
  readonly #calls: WaitingCalls
  /** The average time between two served calls, during the last wait that has ended. */
  #msPerCall = 0
  #progressAt: number
  /** The longest time without progress that one of the waiting calls has met. */
  readonly #pause = { ms: 0, endedAt: -Infinity }
  #overload: { readonly timeoutMs: number; refusedAt: number; refusedLength: number } | null = null
  #testedAt = -Infinity
  /** By the timeouts' nearest power of two, because impatient calls prove nothing about patient ones. */
  #suspicions: Map<number, Suspicion> | undefined

  constructor(env: Pick<Env, 'now'>, thresholds: BacklogThresholds, calls: WaitingCalls) {
    this.#env = env
    this.#thresholds = thresholds
    this.#calls = calls
    this.#progressAt = env.now()
  }

  get state(): 'calm' | 'suspected' | 'overloaded' {
    if (this.#overload !== null) return 'overloaded'
    return (this.#suspicions?.size ?? 0) > 0 ? 'suspected' : 'calm'
  }

  get isFailing(): boolean {
    return [...(this.#suspicions?.values() ?? [])].some(suspicion => this.#haveMostExpired(suspicion))
  }

  timeFor(calls: number): number {
    return calls * this.#msPerCall
  }

  quietMs(timeoutMs: number): number {
    return Math.max(quietShare * timeoutMs, this.timeFor(quietTurns))
  }

  /** True unless the first timeout is clearly the longer one. */
  isWithin(timeoutMs: number, otherMs: number): boolean {
    return timeoutMs <= this.#thresholds.timeoutTolerance * otherMs
  }

  /** Decides whether a new call is refused, which would wait behind `ahead` others. */
  refuses({ timeoutMs, deadline }: { readonly timeoutMs: number; readonly deadline: number }, ahead: number): boolean {
    const [overload, length] = [this.#overload, this.#calls.length()]
    if (overload === null || !this.isWithin(timeoutMs, overload.timeoutMs) || length < this.#thresholds.lengthMin)
      return false
    const now = this.#env.now()
    if (this.timeFor(ahead + 1) <= targetShare * (deadline - now)) return false
    // A pause refuses nothing, but the calls that it lets in are no sign that the overload is over.
    overload.refusedAt = now
    overload.refusedLength = length
    return this.#calls.crowd()?.isStarved === true || now - this.#progressAt <= pauseShare * overload.timeoutMs
  }

  onProgress(): void {
    const now = this.#env.now()
    const pause = this.#pause
    const ms = now - this.#progressAt
    if (ms >= pause.ms || pause.endedAt < (this.#calls.oldestJoinedAt() ?? now)) {
      pause.ms = ms
      pause.endedAt = now
    }
    this.#progressAt = now
  }

  /** Returns true if this ends an overload. */
  onServed({ joinedAt, servedBefore }: Wait): boolean {
    this.onProgress()
    const now = this.#progressAt
    this.#msPerCall = (now - joinedAt) / (++this.served - servedBefore)
    const overload = this.#overload
    if (overload === null || now - overload.refusedAt <= this.quietMs(overload.timeoutMs)) return false
    // A quicker pace lets in more calls for a while, although they still arrive too fast.
    if (this.#calls.crowd()?.isCrowded === true && this.#calls.length() > overload.refusedLength) return false
    this.#overload = null
    return true
  }

  /** Returns true if this begins or renews an overload of the calls with this timeout. */
  onExpired(wait: Wait, timeoutMs: number): boolean {
    const now = this.#env.now()
    if ((wait.beganAt ?? now) - wait.joinedAt < waitShare * timeoutMs) return false
    const [calls, crowd] = [this.#calls, this.#calls.crowd()]
    const magnitude = Math.round(Math.log2(timeoutMs))
    const suspicion = this.#renewSuspicion(magnitude, timeoutMs, now)
    // Once calls expire, every turn may be wasted, which looks like a pause. So only the first must rule one out.
    const hasMetPause = suspicion === null && this.#hasMetPause(wait, now)
    const isDue = suspicion
      ? now - suspicion.since >= lastingShare * timeoutMs
      : !hasMetPause || crowd?.isStarved === true
    if (!isDue || now - this.#testedAt < burstShare * timeoutMs) return false
    this.#testedAt = now
    const served = this.served - wait.servedBefore
    const outliving = calls.countOutliving(now + burstShare * timeoutMs)
    // Neither a burst that expires now nor more patient calls show how fast calls arrive.
    const isSwamped = crowd?.isSwamped(outliving - calls.countOutliving(now + timeoutMs), served, timeoutMs) === true
    if (hasMetPause && !isSwamped) return false
    this.#suspicions?.delete(magnitude)
    if (outliving < this.#thresholds.surplusMin * served) return false
    this.#msPerCall = suspicion?.msPerCall ?? (now - wait.joinedAt) / Math.max(1, served)
    const isOverload = suspicion !== null || isSwamped || this.isWithin(timeoutMs, this.#overload?.timeoutMs ?? 0)
    if (isOverload) this.#becomeOverloaded(timeoutMs, now)
    else this.#becomeSuspected(magnitude, now)
    return isOverload
  }

  #becomeSuspected(magnitude: number, now: number): void {
    const suspicion = {
      since: now,
      servedBefore: this.served,
      msPerCall: this.#msPerCall,
      expiries: 1,
      lastExpiryAt: now
    }
    ;(this.#suspicions ??= new Map()).set(magnitude, suspicion)
  }

  #becomeOverloaded(timeoutMs: number, now: number): void {
    const longestMs = Math.max(this.#overload?.timeoutMs ?? 0, timeoutMs)
    this.#overload = { timeoutMs: longestMs, refusedAt: now, refusedLength: this.#calls.length() }
    // If the wasted turns counted as a pause, nothing would be refused, and one served call would end the overload.
    this.#progressAt = now
  }

  /** Returns null if there is none, or the expiries had stopped. */
  #renewSuspicion(magnitude: number, timeoutMs: number, now: number): Suspicion | null {
    const suspicion = this.#suspicions?.get(magnitude)
    if (suspicion === undefined) return null
    if (now - suspicion.lastExpiryAt > lastingShare * timeoutMs && !this.#haveMostExpired(suspicion)) return null
    suspicion.expiries++
    suspicion.lastExpiryAt = now
    return suspicion
  }

  /** Behind flow control, calls arrive and expire in waves. The gap between two of them is no recovery. */
  #haveMostExpired({ expiries, servedBefore }: Suspicion): boolean {
    return expiries > this.served - servedBefore + this.#thresholds.lengthMin
  }

  #hasMetPause({ joinedAt }: Wait, now: number): boolean {
    const pauseMs = Math.max(now - this.#progressAt, Math.min(this.#pause.ms, this.#pause.endedAt - joinedAt))
    return pauseMs >= pauseShare * (now - joinedAt)
  }
}
