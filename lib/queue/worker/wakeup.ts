// Lets a loop sleep until something has happened, without missing an event that occurs while the loop is busy.
import type { Env } from '../../base/env.ts'
import { addAbortListener, removeAbortListener } from '../../client/core/call.ts'

/** An event that stays set until it is cleared. */
export class Wakeup {
  readonly #env: Env
  #isSet = false
  #resolve: (() => void) | null = null

  constructor(env: Env) {
    this.#env = env
  }

  readonly set = (): void => {
    this.#isSet = true
    this.#resolve?.()
  }

  /** Call it before the loop reads the state that the events concern. */
  clear(): void {
    this.#isSet = false
  }

  /** Waits for `set` or `signal`, at most for `ms`. False if the time has passed. One caller may wait at a time. */
  async wait(signal: AbortSignal, ms = Infinity): Promise<boolean> {
    if (this.#isSet || signal.aborted) return true
    const cancel = ms === Infinity ? null : this.#env.after(ms, () => this.#resolve?.())
    addAbortListener(signal, this.set)
    await new Promise<void>(resolve => {
      this.#resolve = resolve
    })
    this.#resolve = null
    removeAbortListener(signal, this.set)
    cancel?.()
    return this.#isSet
  }
}
