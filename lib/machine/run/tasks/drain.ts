// The last seconds of a leader that leaves on purpose. A clean deploy must repeat no short effect.
//
// The leader begins no more effects, and waits until the ends of the running ones are applied. Commands and timers go
// on meanwhile. Handlers that take too long are aborted, and the successor calls them again with the same `attempt`.
import type { Cancel, Env } from '../../../base/env.ts'
import type { DrainReason } from '../../../state/executor.ts'
import type { Attempts } from './attempts.ts'
import type { EffectRunner } from './effect-runner.ts'

/** Handlers get this long, and the commit of their ends a little longer. Both fit into the 5 s for HTTP requests. */
const graceMs = 3_000
const drainMsMax = 3_500
/** The transfer that follows a drain has succeeded or failed within this time. */
const transferMsMax = 3_000

interface DrainParts {
  readonly env: Env
  readonly attempts: Attempts
  readonly effects: EffectRunner
  readonly wake: () => void
}

/** Callers that overlap share one drain and its time limit. */
export class Drain {
  readonly #parts: DrainParts
  readonly #listeners: (() => void)[] = []
  readonly #timers: Cancel[] = []
  #isStopping = false
  #begunAt = Number.NEGATIVE_INFINITY

  constructor(parts: DrainParts) {
    this.#parts = parts
  }

  /** If the leadership ends now, that was planned. */
  get isHandingOver(): boolean {
    return this.#isStopping || this.#parts.env.now() - this.#begunAt < drainMsMax + transferMsMax
  }

  /** Calls `done` once the running effects have ended, or their time is over. */
  begin(reason: DrainReason, done: () => void): void {
    const { env, attempts, effects } = this.#parts
    this.#begunAt = env.now()
    const wasStopping = this.#isStopping
    this.#isStopping ||= reason === 'stop'
    this.#listeners.push(done)
    if (this.#listeners.length > 1) return
    if (wasStopping || this.#isIdle) return this.#end()
    attempts.isDraining = true
    effects.withdrawWaiting()
    this.#timers.push(
      env.after(graceMs, () => effects.withdrawRunning()),
      env.after(drainMsMax, () => this.#end())
    )
  }

  onApplied(): void {
    if (this.#listeners.length > 0 && this.#isIdle) this.endSoon()
  }

  /** The listeners act on the node, so they get a turn of their own. */
  endSoon(): void {
    if (this.#listeners.length > 0) this.#timers.push(this.#parts.env.after(0, () => this.#end()))
  }

  get #isIdle(): boolean {
    return this.#parts.effects.isIdle && this.#parts.attempts.isSettled
  }

  /** A leader does no work during a transfer, so effects resume only if that fails. */
  #end(): void {
    for (const cancel of this.#timers.splice(0)) cancel()
    this.#parts.attempts.isDraining = this.#isStopping
    for (const listener of this.#listeners.splice(0)) listener()
    if (!this.#isStopping) this.#parts.wake()
  }
}
