// Generates load beyond the capacity of a cluster, and measures the outcome of each call.
import { performance } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import { type Client, connect } from '../../../lib/client/client.ts'

export interface OverloadJob {
  readonly endpoints: readonly string[]
  /** Number of clients, each with its own connection. Calls use them in turn. */
  readonly connections: number
  /** Value sizes; each put chooses one at random. */
  readonly valueBytes: readonly number[]
  /** Percentage of gets. */
  readonly getsOfHundred: number
  readonly keys: number
  /** `inFlight`: a closed loop with this many callers. `perSecond`: an open loop at this rate. */
  readonly pace: { readonly inFlight: number } | { readonly perSecond: number }
  /** The timeout of each call, milliseconds. */
  readonly timeoutMs: number
  readonly warmUpMs: number
  readonly durationMs: number
  readonly seed: number
}

/** Results of the calls made in the measured time, except `answeredPerSecond`. */
export interface OverloadResult {
  /** Rate of calls to the client. */
  readonly offeredPerSecond: number
  /** Rate of responses in the measured time, also to earlier calls. */
  readonly answeredPerSecond: number
  readonly refused: number
  /** Rejected calls with `retryAfterMs`. */
  readonly refusedWithHint: number
  /** Calls rejected after their timeout. */
  readonly refusedLate: number
  /** Calls with other errors, by code and fate. */
  readonly failed: Readonly<Record<string, number>>
}

export async function runOverload(job: OverloadJob): Promise<OverloadResult> {
  const { connections, endpoints, timeoutMs, pace, warmUpMs, durationMs } = job
  const clients = Array.from({ length: connections }, () =>
    connect(endpoints, { valueEncoding: 'bytes', timeout: timeoutMs })
  )
  try {
    await Promise.all(clients.map(db => db.ready({ timeout: 30_000 })))
    const tally = new Tally(timeoutMs)
    const calls = new Calls(job, clients, tally)
    const ended = 'inFlight' in pace ? calls.runClosed(pace.inFlight) : calls.runOpen(pace.perSecond)
    await sleep(warmUpMs)
    tally.begin()
    await sleep(durationMs)
    tally.end()
    await ended
    return tally.result()
  } finally {
    await Promise.all(clients.map(db => db.close()))
  }
}

class Calls {
  readonly #job: OverloadJob
  readonly #clients: readonly Client<Uint8Array>[]
  readonly #tally: Tally
  readonly #random: Random
  readonly #values: readonly Uint8Array[]
  readonly #keys: readonly string[]
  #at = 0

  constructor(job: OverloadJob, clients: readonly Client<Uint8Array>[], tally: Tally) {
    this.#job = job
    this.#clients = clients
    this.#tally = tally
    this.#random = new Random(job.seed, 'overload')
    this.#values = job.valueBytes.map(bytes => new Uint8Array(bytes).fill(120))
    this.#keys = Array.from({ length: job.keys }, (_, at) => `overload/${at}`)
  }

  async runClosed(inFlight: number): Promise<void> {
    const call = async (db: Client<Uint8Array>): Promise<void> => {
      while (this.#tally.running) await this.#measured(db, performance.now())
    }
    const clients = this.#clients
    await Promise.all(Array.from({ length: inFlight }, (_, at) => call(clients[at % clients.length]!)))
  }

  async runOpen(perSecond: number): Promise<void> {
    let next = performance.now()
    let number = 0
    while (this.#tally.running) {
      const now = performance.now()
      // If this process cannot reach the rate, it skips missed calls instead of making them in a burst.
      next = Math.max(next, now - lagMsMax)
      for (; next <= now; next += 1_000 / perSecond) {
        void this.#measured(this.#clients[number++ % this.#clients.length]!, now)
      }
      await sleep(1)
    }
    await this.#tally.allSettled()
  }

  #measured(db: Client<Uint8Array>, begun: number): Promise<void> {
    const tally = this.#tally
    const counts = tally.offered()
    return this.#call(db).then(
      () => {
        tally.settled()
        tally.answered()
      },
      (error: unknown) => {
        tally.settled()
        if (counts) tally.rejected(begun, error)
      }
    )
  }

  #call(db: Client<Uint8Array>): Promise<unknown> {
    const random = this.#random
    const { getsOfHundred } = this.#job
    this.#at = (this.#at + 7_919) % this.#keys.length
    const key = this.#keys[this.#at]!
    if (getsOfHundred > 0 && random.below(100) < getsOfHundred) return db.get(key)
    const values = this.#values
    return db.put(key, values[values.length === 1 ? 0 : random.below(values.length)]!)
  }
}

const lagMsMax = 20

class Tally {
  running = true
  #open = 0
  #settled: (() => void) | null = null
  readonly #timeoutMs: number
  readonly #failed: Record<string, number> = {}
  #measuring = false
  #begunAt = 0
  #endedAt = Number.POSITIVE_INFINITY
  #offered = 0
  #answered = 0
  #refused = 0
  #refusedWithHint = 0
  #refusedLate = 0

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs
  }

  begin(): void {
    this.#begunAt = performance.now()
    this.#measuring = true
  }

  end(): void {
    this.#endedAt = performance.now()
    this.#measuring = false
    this.running = false
  }

  /** Resolves when no call is pending. */
  allSettled(): Promise<void> {
    return new Promise(resolve => {
      this.#settled = resolve
      this.#lookIfSettled()
    })
  }

  settled(): void {
    this.#open--
    if (this.#settled !== null) this.#lookIfSettled()
  }

  #lookIfSettled(): void {
    if (this.#open === 0) this.#settled?.()
  }

  /** Counts a call; returns whether it is in the measured time. */
  offered(): boolean {
    this.#open++
    if (this.#measuring) this.#offered++
    return this.#measuring
  }

  answered(): void {
    if (this.#measuring) this.#answered++
  }

  rejected(begun: number, error: unknown): void {
    if (!(error instanceof StrettoError)) throw error
    if (error.code !== 'OVERLOADED' || error.fate !== 'not-applied') {
      const name = `${error.code} ${error.fate}`
      this.#failed[name] = (this.#failed[name] ?? 0) + 1
      return
    }
    const ms = performance.now() - begun
    this.#refused++
    if (error.retryAfterMs !== undefined) this.#refusedWithHint++
    // Timeouts may be late by one tick of the client's timer wheel.
    if (ms > this.#timeoutMs + 100) this.#refusedLate++
  }

  result(): OverloadResult {
    const seconds = (this.#endedAt - this.#begunAt) / 1_000
    return {
      offeredPerSecond: Math.round(this.#offered / seconds),
      answeredPerSecond: Math.round(this.#answered / seconds),
      refused: this.#refused,
      refusedWithHint: this.#refusedWithHint,
      refusedLate: this.#refusedLate,
      failed: this.#failed
    }
  }
}
