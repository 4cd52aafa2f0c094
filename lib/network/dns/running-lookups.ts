// Records which host names are being looked up, in memory that the threads of an application and of its node share.
// Their look-ups compete for one thread pool. Messages would not do, because either thread can be blocked.
import type { Env } from '../../base/env.ts'

/** Names that share a slot only delay each other's repeated look-ups. */
const slotCount = 1024
/** A thread can die during a look-up, so an entry expires. The system's resolver commonly gives up much earlier. */
const lifetimeSeconds = 60

/** A hash table from a name to the second in which its look-up began. A race costs at most one extra look-up. */
export class RunningLookups {
  /** The thread of a node replaces this with the slots of the application's thread. */
  slots: Uint32Array = new Uint32Array(new SharedArrayBuffer(slotCount * Uint32Array.BYTES_PER_ELEMENT))
  readonly #env: Env

  constructor(env: Env) {
    this.#env = env
  }

  get isEmpty(): boolean {
    return !this.slots.some(begunAt => this.#isRunning(begunAt))
  }

  has(name: string): boolean {
    return this.#isRunning(Atomics.load(this.slots, slotOf(name)))
  }

  add(name: string): void {
    Atomics.store(this.slots, slotOf(name), this.#second)
  }

  delete(name: string): void {
    Atomics.store(this.slots, slotOf(name), 0)
  }

  #isRunning(begunAt: number): boolean {
    return begunAt !== 0 && Math.abs(this.#second - begunAt) < lifetimeSeconds
  }

  /** It is never 0. Only the wall clock is the same in all threads of every runtime. */
  get #second(): number {
    return 1 + Math.floor((this.#env.wallClock?.() ?? this.#env.now()) / 1000)
  }
}

function slotOf(name: string): number {
  let slot = 0
  for (let at = 0; at < name.length; at++) slot = (slot * 31 + name.charCodeAt(at)) % slotCount
  return slot
}
