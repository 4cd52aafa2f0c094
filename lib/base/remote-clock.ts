// Follows the wall clock of another process, from the answers to questions for its time.
//
// An answer was made at some moment between the question and its arrival, so it gives only an interval for the
// difference between the two clocks. If that interval includes zero, the own clock is used as it is. Machines whose
// clocks are right therefore see no jitter from the network.
import type { Env } from './env.ts'

/** Clocks that differ by less than this are taken to agree. */
export const clockToleranceMs = 50

/** An answer that says that the other process does not know the time yet. */
export const unknownTime = 0

type Clocks = Pick<Env, 'now' | 'wallClock'>

/** What another process has answered when it was asked for its time. */
export interface TimeReport {
  /** Undefined if that process is of a release that does not tell its time. */
  readonly time: number | undefined
  /** When it was asked, and when the answer arrived, by the monotonic clock. */
  readonly askedAt: number
  readonly now: number
  /** The own wall clock when the answer arrived. */
  readonly wall: number
}

export function timeReportOf(env: Clocks, time: number | undefined, askedAt: number): TimeReport {
  return { time, askedAt, now: env.now(), wall: ownWallClock(env) }
}

/** The wall clock of this process, in Unix milliseconds. */
function ownWallClock(env: Clocks): number {
  return env.wallClock?.() ?? env.now()
}

/** The own wall clock, corrected by its difference to another one. */
export class RemoteClock {
  readonly #env: Clocks
  #offsetMs = 0
  /** The own wall clock minus the monotonic one, at the last answer; null before the first answer. */
  #originMs: number | null = null
  #isOwn = false

  constructor(env: Clocks) {
    this.#env = env
  }

  /** False before the first answer, and again when the own clock has jumped or the computer has slept since then. */
  get isKnown(): boolean {
    return this.#isOwn || (this.#originMs !== null && Math.abs(this.#jumpMs()) <= clockToleranceMs)
  }

  /** Unix milliseconds. After a jump it is the earlier of the two possible times, so that nothing happens too early. */
  now(): number {
    const jumpMs = this.#jumpMs()
    return ownWallClock(this.#env) + this.#offsetMs - (jumpMs > clockToleranceMs ? jumpMs : 0)
  }

  onReport({ time, askedAt, now, wall }: TimeReport): void {
    if (time === unknownTime) return
    this.#isOwn = time === undefined
    const least = (time ?? wall) - wall
    const fits = (offsetMs: number): boolean =>
      offsetMs >= least - clockToleranceMs && offsetMs <= least + (now - askedAt) + clockToleranceMs
    // A slow answer fits almost anything, so the known difference is preferred to zero unless they are close.
    const known = Math.abs(this.#offsetMs) > 2 * clockToleranceMs ? this.#offsetMs : 0
    this.#offsetMs = [known, 0, this.#offsetMs].find(fits) ?? least
    this.#originMs = this.#isOwn ? null : wall - now
  }

  #jumpMs(): number {
    return this.#originMs === null ? 0 : ownWallClock(this.#env) - this.#env.now() - this.#originMs
  }
}
