// Slows down the guessing of passwords and tokens: after some failures, attempts from one address run one at a time.
//
// A user is slowed down only in combination with an address, so that an attacker cannot lock others out.
import { doubledPauseMs } from '../../base/backoff.ts'
import type { Env } from '../../base/env.ts'

const freeFailures = { pair: 3, address: 20 } as const
/** Time between two attempts after the free failures; doubles with each further one. */
const pauseMs = 250
const pauseMsMax = 8_000
/** An attempt that would have to wait longer is refused. */
const waitMsMax = 1_500
/** Failures are forgotten after this time without another one. */
const memoryMs = 600_000
const entriesMax = 10_000

interface Attempts {
  failures: number
  failedAt: number
  /** The next attempt may begin then. */
  nextAt: number
}

/** Counts failed logins, and delays further attempts. */
export class GuessLimit {
  readonly #env: Pick<Env, 'now'>
  /** Least recently failed first. */
  readonly #attempts = new Map<string, Attempts>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  /**
   * Reserves an attempt. `waitMs`: when it may begin. `refused`: it would have to wait too long; try again after
   * `waitMs`.
   */
  reserve(user: string, address: string): { readonly waitMs: number; readonly refused: boolean } {
    const now = this.#env.now()
    const found = keysOf(user, address).map(([key, free]) => ({ attempts: this.#recent(key, now), free }))
    const waitMs = Math.max(0, ...found.map(({ attempts }) => (attempts?.nextAt ?? 0) - now))
    if (waitMs > waitMsMax) return { waitMs, refused: true }
    for (const { attempts, free } of found) {
      if (attempts !== null && attempts.failures >= free) attempts.nextAt = now + waitMs + pauseAfter(attempts, free)
    }
    return { waitMs, refused: false }
  }

  failed(user: string, address: string): void {
    const now = this.#env.now()
    for (const [key, free] of keysOf(user, address)) {
      const attempts = this.#recent(key, now) ?? { failures: 0, failedAt: now, nextAt: 0 }
      attempts.failures++
      attempts.failedAt = now
      if (attempts.failures >= free) attempts.nextAt = Math.max(attempts.nextAt, now + pauseAfter(attempts, free))
      this.#attempts.delete(key)
      this.#attempts.set(key, attempts)
    }
    for (const oldest of this.#attempts.keys()) {
      if (this.#attempts.size <= entriesMax) break
      this.#attempts.delete(oldest)
    }
  }

  succeeded(user: string, address: string): void {
    this.#attempts.delete(pairOf(user, address))
  }

  #recent(key: string, now: number): Attempts | null {
    const attempts = this.#attempts.get(key)
    return attempts === undefined || now - attempts.failedAt > memoryMs ? null : attempts
  }
}

function pauseAfter({ failures }: Attempts, free: number): number {
  return doubledPauseMs(failures - free, pauseMs, pauseMsMax)
}

function keysOf(user: string, address: string): readonly (readonly [key: string, free: number])[] {
  return [
    [pairOf(user, address), freeFailures.pair],
    [address, freeFailures.address]
  ]
}

function pairOf(user: string, address: string): string {
  return `${user}\n${address}`
}
