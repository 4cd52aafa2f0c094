// Repeats one call at a given pace, and measures its rate, its latency and its cost.
import { createHistogram } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { cpuUsOf, ownCpuUs, writtenBytesOf } from './host.ts'
import { type Pace, paceCalls, type Schedule } from './pace.ts'
import { rounded } from './spread.ts'
import type { Point, Sample } from './workload.ts'

export interface CallerPlan {
  readonly pace: Pace
  /** The callers run for this long before they are measured, so that the queues of the system have filled. */
  readonly leadInMs: number
  readonly durationMs: number
  /** The processes whose CPU time and disk writes count as those of the servers. */
  readonly pids: readonly number[]
}

/** If a call resolves to a number, that is its latency in milliseconds. */
export type MeasuredCall<Client> = (client: Client) => Promise<unknown>

/** Unlike a failed call, a wrong answer ends the run, even during a warm-up. */
export class WrongAnswer extends Error {}

const timelineStepMs = 50
const reportedPercentiles = [1, 5, 10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.95, 99.99]
/** A call that fails immediately would otherwise keep a closed loop from ever yielding to the timers. */
const failurePauseMs = 2

/** The callers use the clients in turn. When `signal` aborts, they begin no further calls, and this rejects. */
export async function measureCallers<Client>(
  clients: readonly Client[],
  call: MeasuredCall<Client>,
  { pace, leadInMs, durationMs, pids }: CallerPlan,
  signal?: AbortSignal
): Promise<Sample> {
  signal?.throwIfAborted()
  const meter = new Meter(pids)
  const ended = runCallers(pace, caller => call(clients[caller % clients.length]!), meter)
  try {
    await sleep(leadInMs, undefined, { signal })
    meter.begin()
    await sleep(durationMs, undefined, { signal })
    // On a slow machine, a short turn may not have seen the end of any call yet.
    while (meter.isEmpty) await sleep(timelineStepMs, undefined, { signal })
  } finally {
    meter.end()
  }
  await ended
  return meter.sample()
}

/** Every single call of some callers. Unlike percentiles, the records of several processes can be combined. */
export interface CallRecord {
  /** The time until the last call has ended. */
  elapsedMs: number
  /** The latency of each call, also of a failed one. */
  readonly timesMs: number[]
  readonly errors: Error[]
}

/** Starts callers, each of which makes at least one call. The returned function stops them and awaits their calls. */
export function recordCallers(schedule: Schedule, call: (caller: number) => Promise<void>): () => Promise<CallRecord> {
  const record: CallRecord = { elapsedMs: 0, timesMs: [], errors: [] }
  const begunAt = performance.now()
  const add = (since: number, error?: Error): void => {
    record.timesMs.push(performance.now() - since)
    record.elapsedMs = performance.now() - begunAt
    if (error !== undefined) record.errors.push(error)
  }
  const observer = { isRunning: true, called: () => {}, answered: add, failed: add }
  const ended = runCallers(schedule, call, observer)
  return async () => {
    observer.isRunning = false
    await ended
    return record
  }
}

interface CallObserver {
  readonly isRunning: boolean
  called(): void
  answered(since: number): void
  failed(since: number, error: Error): void
}

function runCallers(schedule: Schedule, call: MeasuredCall<number>, observer: CallObserver): Promise<void> {
  const observe = async (caller: number, dueAt: number): Promise<void> => {
    observer.called()
    try {
      const tookMs = await call(caller)
      observer.answered(typeof tookMs === 'number' ? performance.now() - tookMs : dueAt)
    } catch (error) {
      observer.failed(dueAt, error as Error)
      if ('inFlight' in schedule) await sleep(failurePauseMs)
    }
  }
  return paceCalls(schedule, observe, () => observer.isRunning)
}

/** The rate counts the answers within the measured time. Latencies and pauses also include those that come later. */
class Meter implements CallObserver {
  isRunning = true
  readonly #pids: readonly number[]
  readonly #latencies = createHistogram({ figures: 3 })
  readonly #answersByStep: number[] = []
  #before: Usage | null = null
  #after: Usage | null = null
  #calls = 0
  #answers = 0
  #errors = 0
  #firstError: Error | null = null
  #wrongAnswer: WrongAnswer | null = null
  #inFlight = 0
  #inFlightMax = 0
  #answeredAt = performance.now()
  #pauseMs = 0

  constructor(pids: readonly number[]) {
    this.#pids = pids
  }

  get isEmpty(): boolean {
    return this.#answers + this.#errors === 0
  }

  begin(): void {
    this.#before = usageOf(this.#pids)
    this.#calls = 0
  }

  end(): void {
    this.#after = usageOf(this.#pids)
    this.isRunning = false
  }

  called(): void {
    this.#calls++
    this.#inFlightMax = Math.max(this.#inFlightMax, ++this.#inFlight)
  }

  answered(since: number): void {
    const [previous, now] = [this.#answeredAt, performance.now()]
    this.#answeredAt = now
    this.#inFlight--
    if (this.#before === null) return
    this.#pauseMs = Math.max(this.#pauseMs, now - previous)
    this.#latencies.record(Math.max(1, Math.round((now - since) * 1e6)))
    if (!this.isRunning) return
    this.#answers++
    const step = Math.floor((now - this.#before.atMs) / timelineStepMs)
    this.#answersByStep[step] = (this.#answersByStep[step] ?? 0) + 1
  }

  failed(_since: number, error: Error): void {
    this.#inFlight--
    if (error instanceof WrongAnswer) this.#wrongAnswer ??= error
    if (this.#before === null) return
    this.#errors++
    this.#firstError ??= error
  }

  sample(): Sample {
    if (this.#wrongAnswer !== null) throw this.#wrongAnswer
    const used = (name: keyof Usage): number => this.#after![name] - this.#before![name]
    const elapsedMs = used('atMs')
    const latency = (percentile: number): number =>
      this.#latencies.count === 0 ? Number.NaN : rounded(this.#latencies.percentile(percentile) / 1e6, 3)
    const figures = {
      opsPerSecond: (1_000 * this.#answers) / elapsedMs,
      begunPerSecond: (1_000 * this.#calls) / elapsedMs,
      p50Ms: latency(50),
      p99Ms: latency(99),
      p999Ms: latency(99.9),
      maxMs: latency(100),
      pauseMs: this.#pauseMs,
      inFlightMax: this.#inFlightMax,
      serverCpuUsPerOp: used('serverCpuUs') / this.#answers,
      clientCpuUsPerOp: used('clientCpuUs') / this.#answers,
      clientCores: used('clientCpuUs') / 1_000 / elapsedMs,
      diskBytesPerOp: used('writtenBytes') / this.#answers
    }
    const length = Math.floor(elapsedMs / timelineStepMs)
    return {
      figures,
      errors: this.#errors,
      errorTexts: this.#firstError === null ? [] : [this.#firstError.message],
      percentiles: reportedPercentiles.map(percentile => [percentile, latency(percentile)]),
      timeline: timelineOf(Array.from({ length }, (_, step) => this.#answersByStep[step] ?? 0))
    }
  }
}

export function timelineOf(answersByStep: readonly number[]): Point[] {
  return answersByStep.map((answers, step) => [(step * timelineStepMs) / 1_000, (1_000 * answers) / timelineStepMs])
}

type Usage = Readonly<Record<'atMs' | 'clientCpuUs' | 'serverCpuUs' | 'writtenBytes', number>>

function usageOf(pids: readonly number[]): Usage {
  return {
    atMs: performance.now(),
    clientCpuUs: ownCpuUs(),
    serverCpuUs: cpuUsOf(pids),
    writtenBytes: writtenBytesOf(pids)
  }
}
