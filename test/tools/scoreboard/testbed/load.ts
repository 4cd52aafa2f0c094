// Makes calls on a testbed, and keeps when and how each one has ended.
import { quantileOf } from '../../../../bench/runner/spread.ts'
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import type { Random } from '../../../../lib/base/random.ts'
import { sumOf } from '../compare.ts'
import { type Figures, incidents } from '../scenario.ts'
import type { Testbed } from './testbed.ts'

type Call = (number: number) => Promise<unknown>

/** A caller waits this long after a failure. */
const retryMs = 100

export function concurrently<Result>(count: number, call: (number: number) => Promise<Result>): Promise<Result[]> {
  return Promise.all(Array.from({ length: count }, (_, number) => call(number)))
}

/**
 * Returns random times from 0 to `ms`, in order. Each second gets the same number of them. Otherwise the load would
 * differ from seed to seed, and that spread would hide changes of the code.
 */
export function arrivalTimes(random: Random, perSecond: number, ms: number): number[] {
  const perPeriod = Math.ceil(perSecond)
  const periodMs = (1_000 * perPeriod) / perSecond
  const draw = (_: unknown, at: number): number => Math.floor(at / perPeriod) * periodMs + random.below(periodMs)
  const times = Array.from({ length: perPeriod * Math.ceil(ms / periodMs) }, draw)
  return times.filter(time => time < ms).toSorted((a, b) => a - b)
}

/** One kind of calls. All times count from its creation. */
export class Load {
  readonly served: { readonly endedAt: number; readonly waitMs: number }[] = []
  readonly errors: StrettoError[] = []
  readonly #testbed: Testbed
  readonly #begunAt: number
  #callers: Promise<unknown> = Promise.resolve()
  #isStopped = false

  constructor(testbed: Testbed) {
    this.#testbed = testbed
    this.#begunAt = testbed.now
  }

  get elapsedMs(): number {
    return this.#testbed.now - this.#begunAt
  }

  get unknownFates(): number {
    return this.errors.filter(({ fate }) => fate === 'unknown').length
  }

  get failures(): Figures {
    return { failures: incidents(this.errors.length), 'unknown fates': incidents(this.unknownFates, 0) }
  }

  /** Makes one call, and resolves with whether it has succeeded. */
  async make(call: () => Promise<unknown>): Promise<boolean> {
    try {
      const waitMs = await this.#testbed.timed(call)
      this.served.push({ endedAt: this.elapsedMs, waitMs })
      return true
    } catch (error) {
      if (error instanceof StrettoError && error.code !== 'BAD_REQUEST') this.errors.push(error)
      else this.#testbed.cluster.fail(error as Error)
      return false
    }
  }

  /** Starts a closed loop: until `stop`, each caller awaits its answer, pauses for about `pauseMs`, and calls again. */
  callers(count: number, call: Call, pauseMs = 0): this {
    const testbed = this.#testbed
    this.#callers = concurrently(count, async number => {
      while (!this.#isStopped) {
        if (!(await this.make(() => call(number)))) await testbed.sleep(retryMs)
        if (pauseMs > 0) await testbed.sleep(testbed.random.below(2 * pauseMs))
      }
    })
    return this
  }

  /** Stops the callers after `ms`, and resolves when their last calls have ended. */
  async stop(ms = 0): Promise<this> {
    await this.#testbed.sleep(ms)
    this.#isStopped = true
    await this.#callers
    return this
  }

  /** Runs an open loop: calls arrive for `ms`, whatever becomes of the earlier ones. Resolves when all have ended. */
  async arrivals(perSecond: number, ms: number, call: Call): Promise<this> {
    const calls: Promise<unknown>[] = []
    for (const [number, time] of arrivalTimes(this.#testbed.random, perSecond, ms).entries()) {
      if (time > this.elapsedMs) await this.#testbed.sleep(time - this.elapsedMs)
      calls.push(this.make(() => call(number)))
    }
    await Promise.all(calls)
    return this
  }

  /**
   * Returns the successful calls in a second, between two times. Answers arrive in batches, so a plain count would jump
   * when a batch moves across an end of the period. Therefore their weight falls towards the ends (a Hann window).
   */
  rate(from: number, to: number): number {
    const weightAt = (time: number): number => 2 * Math.sin((Math.PI * (time - from)) / (to - from)) ** 2
    return (1_000 * sumOf(this.#servedBetween(from, to).map(({ endedAt }) => weightAt(endedAt)))) / (to - from)
  }

  /** Returns a quantile of the waits of the successful calls. If a period has none, all of it counts as the wait. */
  waitMs(share: number, from = 0, to = this.elapsedMs): number {
    const waits = this.#servedBetween(from, to).map(({ waitMs }) => waitMs)
    return waits.length === 0 ? to - from : quantileOf(waits, share)
  }

  #servedBetween(from: number, to: number): Load['served'] {
    return this.served.filter(({ endedAt }) => endedAt >= from && endedAt <= to)
  }
}
