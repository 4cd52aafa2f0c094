// Limits the memory for the large requests of a node, across all its interfaces. A request that does not fit waits
// before it is read, so none has to be refused.
import { declareAccounts } from './accounts.ts'
import type { Cancel, Env } from './env.ts'

/** Requests up to this size are read immediately. It equals the initial HTTP/2 stream window, and one socket read. */
export const smallRequestBytes = 65_535
/** Large requests that are read or served at a time. */
const bytesMax = 16_777_216
/** A client can stop in the middle of its request. After this time in which none has ended, another one is read. */
const stalledMs = 1_000

interface Waiting {
  bytes: number
  readonly begin: () => void
}

/** Frees a reservation, except for `keptBytes`, which a later call frees. */
export type FreeMemory = (keptBytes?: number) => void

/** A budget of bytes from which large requests reserve their size before they are read. */
export class RequestMemory {
  readonly #env: Env
  readonly #bytesMax: number
  #used = 0
  /** In the order of their arrival. */
  readonly #waiting = new Set<Waiting>()
  #timer: Cancel | null = null

  /** @param shareBytes - A lower limit for the budget, for a node in a small container. */
  constructor(env: Env, shareBytes = bytesMax) {
    this.#env = env
    this.#bytesMax = Math.min(bytesMax, shareBytes)
    declareAccounts(env, () => ({
      'bytes of large requests': { total: this.#used },
      'large requests that wait': { total: this.#waiting.size }
    }))
  }

  /**
   * Calls `begin` when the request may be read, possibly synchronously. Call the returned function when it has ended.
   */
  reserve(bytes: number, begin: () => void): FreeMemory {
    const request = { bytes, begin }
    this.#waiting.add(request)
    this.#beginNext()
    return (keptBytes = 0) => {
      if (keptBytes >= request.bytes) return
      if (!this.#waiting.has(request)) this.#used -= request.bytes - keptBytes
      if (keptBytes === 0) this.#waiting.delete(request)
      request.bytes = keptBytes
      this.#beginNext()
    }
  }

  #beginNext(isStalled = false): void {
    let isFree = isStalled || this.#used === 0
    for (const request of this.#waiting) {
      if (!isFree && this.#used + request.bytes > this.#bytesMax) break
      isFree = false
      this.#waiting.delete(request)
      this.#used += request.bytes
      request.begin()
    }
    this.#timer?.()
    this.#timer = this.#waiting.size === 0 ? null : this.#env.after(stalledMs, () => this.#beginNext(true))
  }
}
