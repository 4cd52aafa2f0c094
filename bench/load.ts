// Generates load and measures latency: a closed loop with a fixed number of operations in flight, or an open
// loop at a fixed rate.

import { createHistogram, performance } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '../lib/base/random.ts'
import type { Store } from '../lib/client/store.ts'
import { type OperationName, operationOf, type StoreSize } from './workloads.ts'

/** How callers make their operations, and for how long. */
export interface CallerPlan {
  /**
   * `inFlight`: a closed loop with this many callers, each of which waits for its response. `perSecond`: an open loop
   * at this rate, regardless of earlier responses. Its latency counts from the scheduled time of a call, so that slow
   * responses do not hide the delay of later calls (coordinated omission).
   */
  readonly pace: { readonly inFlight: number } | { readonly perSecond: number }
  readonly warmUpMs: number
  readonly durationMs: number
}

export interface LoadJob extends StoreSize, CallerPlan {
  readonly workload: OperationName
  readonly seed: number
}

/** One operation at a client; see `Operation`. */
type Call<Db> = (db: Db) => Promise<unknown>

export interface LoadResult {
  readonly operations: number
  readonly errors: number
  /** Text of the first error. */
  readonly firstError: string | null
  readonly elapsedMs: number
  /** The highest number of operations in flight. */
  readonly inFlightMax: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
  readonly maxMs: number
  /** Latencies for a plot: pairs of a percentile and milliseconds. */
  readonly spectrum: readonly (readonly [number, number])[]
  readonly cpuUs: number
}

/** Called at the beginning and end of the measurement, so that other figures cover the same time. */
type PhaseListener = (at: 'begin' | 'end') => void

/** Runs the load. When `signal` aborts, it starts no further calls, and rejects. */
export async function runLoad(
  clients: readonly Store<Uint8Array>[],
  job: LoadJob,
  onPhase: PhaseListener,
  signal?: AbortSignal
): Promise<LoadResult> {
  const operation = operationOf(job.workload, job, new Random(job.seed, job.workload))
  return await runCalls(clients, operation, job, onPhase, signal)
}

/** Repeats one operation. It uses the clients in turn. */
export async function runCalls<Db>(
  clients: readonly Db[],
  operation: Call<Db>,
  { pace, warmUpMs, durationMs }: CallerPlan,
  onPhase: PhaseListener,
  signal?: AbortSignal
): Promise<LoadResult> {
  signal?.throwIfAborted()
  const meter = new Meter()
  const ended =
    'inFlight' in pace
      ? runClosed(clients, operation, pace.inFlight, meter)
      : runOpen(clients, operation, pace.perSecond, meter)
  try {
    await sleep(warmUpMs, undefined, { signal })
    onPhase('begin')
    meter.begin()
    await sleep(durationMs, undefined, { signal })
  } finally {
    meter.end()
  }
  onPhase('end')
  await ended
  return meter.result()
}

async function runClosed<Db>(
  clients: readonly Db[],
  operation: Call<Db>,
  inFlight: number,
  meter: Meter
): Promise<void> {
  const caller = async (db: Db): Promise<void> => {
    while (meter.running) await measured(operation, db, performance.now(), meter)
  }
  await Promise.all(Array.from({ length: inFlight }, (_, at) => caller(clients[at % clients.length]!)))
}

async function runOpen<Db>(
  clients: readonly Db[],
  operation: Call<Db>,
  perSecond: number,
  meter: Meter
): Promise<void> {
  const open = new Set<Promise<void>>()
  const begun = performance.now()
  for (let number = 0; meter.running; ) {
    const now = performance.now()
    for (;;) {
      const due = begun + (1_000 * number) / perSecond
      if (due > now) break
      const call = measured(operation, clients[number++ % clients.length]!, due, meter)
      open.add(call)
      void call.then(() => open.delete(call))
    }
    await sleep(1)
  }
  await Promise.all(open)
}

/** Makes and measures one operation, with little overhead: the load generator must not be the bottleneck. */
async function measured<Db>(operation: Call<Db>, db: Db, due: number, meter: Meter): Promise<void> {
  meter.begun()
  try {
    const tookMs = await operation(db)
    meter.answered(typeof tookMs === 'number' ? performance.now() - tookMs : due, due)
  } catch (error) {
    meter.failed(due, error as Error)
  }
}

class Meter {
  running = true
  readonly #latencies = createHistogram({ figures: 3 })
  #measuring = false
  #operations = 0
  #errors = 0
  #firstError: string | null = null
  #inFlight = 0
  #inFlightMax = 0
  #begunAt = 0
  #endedAt = Number.POSITIVE_INFINITY
  #cpu = process.cpuUsage()
  #cpuUs = 0

  begin(): void {
    this.#cpu = process.cpuUsage()
    this.#begunAt = performance.now()
    this.#measuring = true
  }

  end(): void {
    this.#endedAt = performance.now()
    this.running = false
    const { user, system } = process.cpuUsage(this.#cpu)
    this.#cpuUs = user + system
  }

  begun(): void {
    this.#inFlight++
    if (this.#inFlight > this.#inFlightMax) this.#inFlightMax = this.#inFlight
  }

  /**
   * Counts operations that are answered within the measured time. Latencies, from `since` on, also include operations
   * that were due in it and answered later.
   */
  answered(since: number, due: number): void {
    this.#inFlight--
    if (!this.#measuring || due > this.#endedAt) return
    const now = performance.now()
    if (now <= this.#endedAt) this.#operations++
    this.#latencies.record(Math.max(1, Math.round((now - since) * 1e6)))
  }

  failed(due: number, error: Error): void {
    this.#inFlight--
    if (!this.#measuring || due > this.#endedAt) return
    this.#errors++
    this.#firstError ??= error.message
  }

  result(): LoadResult {
    const isEmpty = this.#latencies.count === 0
    const percentile = (share: number): number => (isEmpty ? 0 : this.#latencies.percentile(share) / 1e6)
    return {
      operations: this.#operations,
      errors: this.#errors,
      firstError: this.#firstError,
      elapsedMs: this.#endedAt - this.#begunAt,
      inFlightMax: this.#inFlightMax,
      p50Ms: percentile(50),
      p99Ms: percentile(99),
      p999Ms: percentile(99.9),
      maxMs: isEmpty ? 0 : this.#latencies.max / 1e6,
      spectrum: shares.map(share => [share, percentile(share)]),
      cpuUs: this.#cpuUs
    }
  }
}

const shares = [1, 5, 10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.95, 99.99] as const
