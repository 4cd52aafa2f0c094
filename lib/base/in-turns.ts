// Long work in short turns, between which requests are answered.

import type { Env } from './env.ts'
import { asStrettoError, type StrettoError } from './errors/errors.ts'
import { soon, turnMs } from './follow-ups.ts'

export interface Pace {
  readonly turnMs: number
  /** Pause between two turns; absent for none. */
  readonly restMs?: number
  /** Steps between two looks at the clock, which should take about a tenth of a millisecond; 1 if absent. */
  readonly stepsPerLook?: number
  /** Asked after each turn: true to leave out the pause. */
  readonly hurries?: () => boolean
}

const steady: Pace = { turnMs }

/** An `EagerDone` that gets the error that a step has thrown. */
type TurnsDone = (error: StrettoError | null) => void

/** Calls `step` until it returns false or throws a StrettoError. The first turn runs synchronously. */
export function inTurns(env: Omit<Env, 'random'>, step: () => boolean, done: TurnsDone, pace = steady): void {
  const { stepsPerLook = 1 } = pace
  const end = env.now() + pace.turnMs
  let goesOn = true
  try {
    do {
      for (let left = stepsPerLook; left > 0 && goesOn; left--) goesOn = step()
    } while (goesOn && env.now() < end)
  } catch (error) {
    return done(asStrettoError(error))
  }
  if (goesOn) rest(env, pace, () => inTurns(env, step, done, pace))
  else done(null)
}

function rest(env: Omit<Env, 'random'>, { restMs = 0, hurries }: Pace, then: () => void): void {
  if (restMs === 0 || hurries?.() === true) env.defer(then)
  else env.after(restMs, then)
}

/** Defers callbacks whose result is already available but which must not be called synchronously. They run in order. */
export class DeferredCallbacks {
  readonly #env: Env
  #waiting: (() => void)[] = []
  #isRunning = false

  constructor(env: Env) {
    this.#env = env
  }

  call(callback: () => void): void {
    this.#waiting.push(callback)
    if (this.#isRunning) return
    this.#isRunning = true
    soon(this.#env, () => this.#run())
  }

  #run(): void {
    let callbacks: (() => void)[] = []
    let next = 0
    const callNext = (): boolean => {
      if (next === callbacks.length) {
        callbacks = this.#waiting
        this.#waiting = []
        next = 0
      }
      callbacks[next++]!()
      this.#isRunning = next < callbacks.length || this.#waiting.length > 0
      return this.#isRunning
    }
    inTurns(this.#env, callNext, throwError)
  }
}

/** A read that needs no more than this ends without waiting for others. */
const sliceMs = 0.25

/**
 * The one turn that all long reads share. A read runs in short slices: the first immediately, and the others in
 * rotation with those of the other reads. So a write or a short read waits for one turn, however many long reads there
 * are.
 */
export class SharedTurn {
  /** Adds a slice to the rotation. */
  readonly defer: Env['defer']
  readonly #env: Omit<Env, 'random'>

  /** @param defer - Gets the slices of a single read, and passes them on to the common turn. */
  constructor(env: Env, defer: Env['defer'] = newRotation(env)) {
    this.defer = defer
    this.#env = { now: () => env.now(), after: (ms, wake) => env.after(ms, wake), defer }
  }

  /** Works like `inTurns`. A step should ask whether its caller still waits. */
  run(step: () => boolean, done: TurnsDone, stepsPerLook = 1): void {
    inTurns(this.#env, step, done, { turnMs: sliceMs, stepsPerLook })
  }
}

function newRotation(env: Env): Env['defer'] {
  const slices = new DeferredCallbacks(env)
  return slice => slices.call(slice)
}

function throwError(error: StrettoError | null): void {
  if (error !== null) throw error
}
