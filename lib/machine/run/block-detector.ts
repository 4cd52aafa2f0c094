// Notices that the event loop was blocked, by a timer that fires late. The handler of an effect can be timed only until
// its first `await`, so nothing else reveals a long computation after that.
import type { Cancel, Env } from '../../base/env.ts'
import { slowRunMs } from './circuit-breaker.ts'

const intervalMs = slowRunMs / 2

/** It has a timer only while it is active. */
export class BlockDetector {
  readonly #env: Env
  readonly #onBlocked: (since: number) => void
  #timer: { readonly at: number; readonly cancel: Cancel } | null = null

  constructor(env: Env, onBlocked: (since: number) => void) {
    this.#env = env
    this.#onBlocked = onBlocked
  }

  /** Reports a block that has just ended, and looks for further ones if `staysActive`. */
  check(staysActive: boolean): void {
    const now = this.#env.now()
    const timer = this.#timer
    timer?.cancel()
    if (timer !== null && now - timer.at >= slowRunMs) this.#onBlocked(timer.at)
    this.#timer = staysActive
      ? { at: now + intervalMs, cancel: this.#env.after(intervalMs, () => this.check(true)) }
      : null
  }
}
