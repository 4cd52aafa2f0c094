// Follow-up steps of a turn, which run in the same pass of the event loop as the turn itself.
//
// A write is committed in a turn of the node, then applied, then answered. If each step were deferred, each would wait
// for a pass of the event loop, and so for whatever else the process has to do. A step that is passed to `soon` during
// a deferred turn runs as soon as that turn has returned. Two rules keep such steps from starving input and timers:
//
// - Only a deferred turn has follow-ups. From any other callback, `soon` is `defer`. So input that arrives together is
//   still batched, and a program that awaits one call after the other gives up the event loop for each of them.
// - A turn accepts follow-ups for `turnMs`. Later ones are deferred, so a backlog yields.
import type { Env } from './env.ts'

/** Long work gives up the event loop after this time, so that other requests wait only briefly. */
export const turnMs = 4

/** Calls `step` after the current turn, and never later than `env.defer` would. */
export function soon(env: Pick<Env, 'defer' | 'soon'>, step: () => void): void {
  if (env.soon === undefined) env.defer(step)
  else env.soon(step)
}

/** The follow-ups of one event loop. All `Env`s of that loop share them, so that one part can follow up on another. */
export class FollowUps {
  readonly #now: Env['now']
  #steps: (() => void)[] = []
  /** Until when the current turn accepts follow-ups; null between turns. */
  #until: number | null = null

  constructor(now: Env['now']) {
    this.#now = now
  }

  /** `defer` and `soon` for an `Env` that waits for a pass of the event loop with `nextPass`. */
  scheduling(nextPass: Env['defer']): Required<Pick<Env, 'defer' | 'soon'>> {
    const defer: Env['defer'] = turn => nextPass(() => this.#run(turn, defer))
    return {
      defer,
      soon: step => {
        if (this.#until !== null && this.#now() < this.#until) this.#steps.push(step)
        else defer(step)
      }
    }
  }

  #run(turn: () => void, defer: Env['defer']): void {
    this.#until = this.#now() + turnMs
    let next = 0
    try {
      turn()
      while (next < this.#steps.length) this.#steps[next++]!()
    } finally {
      this.#until = null
      // Steps are left only after an exception, which must not cancel the work of others.
      while (next < this.#steps.length) defer(this.#steps[next++]!)
      if (next > 0) this.#steps = []
    }
  }
}
