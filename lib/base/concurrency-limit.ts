// Limits how many tasks run at the same time; further ones wait in a queue.
import { Queue } from './structures/queue.ts'

type LimitedTask = (over: () => void) => void

/** A semaphore for tasks, which can take the slot of an idle task away. */
export class ConcurrencyLimit {
  readonly #most: number
  #taken = 0
  readonly #waiting = new Queue<LimitedTask>()
  #starting = false
  /** Ends tasks that hold a slot and do not use it, the first one first. */
  readonly #idle = new Set<() => void>()

  constructor(most: number) {
    this.#most = most
  }

  get taken(): number {
    return this.#taken
  }

  /**
   * Calls `start` when a slot is free, possibly synchronously.
   * The task calls `over` when it ends; only the first call counts.
   */
  run(start: LimitedTask): void {
    this.#waiting.push(start)
    this.#startWaiting()
  }

  /** Marks the task as idle. `end` is called, possibly synchronously, when another task needs the slot. */
  idle(end: () => void): void {
    this.#idle.add(end)
    this.#startWaiting()
  }

  /** The task uses its slot again, or has ended. */
  busy(end: () => void): void {
    this.#idle.delete(end)
  }

  /**
   * Starts waiting tasks in a loop. Thousands may end synchronously when a connection closes, so
   * recursion would overflow.
   */
  #startWaiting(): void {
    if (this.#starting) return
    this.#starting = true
    try {
      while (this.#waiting.length > 0 && this.#hasSlot()) this.#start(this.#waiting.shift()!)
    } finally {
      this.#starting = false
    }
  }

  #hasSlot(): boolean {
    for (const end of this.#idle) {
      if (this.#taken < this.#most) break
      this.#idle.delete(end)
      end()
    }
    return this.#taken < this.#most
  }

  #start(start: LimitedTask): void {
    this.#taken++
    let held = true
    start(() => {
      if (!held) return
      held = false
      this.#taken--
      this.#startWaiting()
    })
  }
}
