// The only access to clock, timers and random numbers. A process has one real Env; the simulator has one for each node.

export interface Env {
  /** Monotonic clock: milliseconds with a fraction since an arbitrary moment; never wall-clock time. */
  now(): number
  /** Milliseconds that the computer has slept since the Env was created; `now` does not count them. Absent: it never sleeps. */
  sleptMs?(): number
  /** Unix milliseconds, for times that users name, such as that of a delayed job. It can jump. Absent: use `now`. */
  wallClock?(): number
  /** Calls `wake` once, `ms` or more milliseconds from now. */
  after(ms: number, wake: () => void): Cancel
  /** Calls `turn` after the events that are already waiting, so that their work can be batched. */
  defer(turn: () => void): void
  /** A uniform integer in [0, below), `below` at most 2^32. */
  random(below: number): number
}

/** Cancels a timer; does nothing if it has fired. */
export type Cancel = () => void

/** Callback for a result: called exactly once, and never before the call that takes it returns. On success `error` is null. */
export type Done<T = void> = (error: Error | null, result: T) => void

/** Calls `done` with an error and no result. */
export function failCallback<T>(done: Done<T>, error: Error): void {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the result is not used when there is an error
  done(error, undefined as T)
}
