// Measures behaviour under overload: peak throughput, latency at 70 % of it, the overload, and the recovery.
import { setTimeout as sleep } from 'node:timers/promises'
import { anonymousBytesOf } from '../../../bench/runner/host.ts'
import type { OverloadJob, OverloadResult } from './overload-load.ts'
import type { OverloadProcess } from './overload-process.ts'
import type { UnthrottledResult } from './unthrottled-client.ts'

/** The cluster under measurement. */
export interface OverloadTarget {
  readonly endpoints: readonly string[]
  readonly pids: readonly number[]
  /** Number of elections so far. */
  readonly elections: () => number
  /** Address of the leader. */
  readonly leader: () => Promise<string>
}

export interface OverloadScenario {
  readonly connections: number
  readonly valueBytes: readonly number[]
  readonly getsOfHundred: number
  /** Number of callers in the closed loop that finds the peak. */
  readonly callers: number
  /** Duration of each phase, milliseconds: normal load, overload and recovery. */
  readonly spanMs: number
  readonly seed: number
}

export interface Outcome {
  /** Peak throughput before and after the overload: on a shared machine it varies. */
  readonly peaksPerSecond: readonly [number, number]
  /** Normal load: 70 % of the peak before the overload. */
  readonly calm: OverloadResult
  readonly overload: OverloadResult
  /** Recovery: half of the peak, two seconds after the overload. */
  readonly after: OverloadResult
  /** Results of the client without flow control, if there was one. */
  readonly raw: UnthrottledResult | null
  readonly elections: number
  /** Highest memory use of each node before and during the overload, MiB. */
  readonly nodeMiB: { readonly before: readonly number[]; readonly during: readonly number[] }
  /** Goodput during the overload, relative to the lower and to the higher peak. */
  readonly goodput: readonly [number, number]
  /** The p99 latency during the overload, relative to that under normal load. */
  readonly p99Ratio: number
}

const keys = 10_000
const timeoutMs = 4_000
/** Delay before the overload is measured: the client needs time to learn the capacity of the cluster. */
const overloadWarmUpMs = 2_500
const calmShare = 0.7

/** Runs before all measurements and CPU limits, so that the code of the nodes is compiled. */
export async function warmUp(cluster: OverloadTarget, load: OverloadProcess, setup: OverloadScenario): Promise<void> {
  await load.run({ ...jobOf(cluster, setup, { inFlight: setup.callers }), durationMs: 3_000 })
}

/** Calls the product's client at `times` the peak rate. */
export async function overloadThroughClient(
  cluster: OverloadTarget,
  load: OverloadProcess,
  setup: OverloadScenario,
  times: number
): Promise<Outcome> {
  const quiet = await measureBaseline(cluster, load, setup)
  const watch = new NodeMonitor(cluster)
  const pace = { perSecond: times * quiet.bestPerSecond }
  const overload = await load.run({ ...jobOf(cluster, setup, pace), warmUpMs: overloadWarmUpMs })
  return conclude({ cluster, load, setup, watch, quiet, overload, raw: null })
}

/**
 * A client without flow control writes at `times` the peak rate, next to the product's client at a fifth of the peak.
 */
export async function overloadThroughSocket(
  cluster: OverloadTarget,
  loads: { readonly ours: OverloadProcess; readonly raw: OverloadProcess },
  setup: OverloadScenario,
  times: number
): Promise<Outcome> {
  const { ours, raw: other } = loads
  const { spanMs, seed } = setup
  const quiet = await measureBaseline(cluster, ours, setup)
  const watch = new NodeMonitor(cluster)
  const rawJob = {
    address: await cluster.leader(),
    connections: 1,
    perSecond: times * quiet.bestPerSecond,
    valueBytes: setup.valueBytes[0]!,
    warmUpMs: overloadWarmUpMs,
    durationMs: spanMs,
    seed
  }
  const [raw, overload] = await Promise.all([
    other.runUnthrottled(rawJob),
    ours.run({ ...jobOf(cluster, setup, { perSecond: quiet.bestPerSecond / 5 }), warmUpMs: overloadWarmUpMs })
  ])
  return conclude({ cluster, load: ours, setup, watch, quiet, overload, raw })
}

interface Baseline {
  readonly bestPerSecond: number
  readonly calm: OverloadResult
}

/** Measures the peak, as the best of two closed loops, and the normal load. */
async function measureBaseline(
  cluster: OverloadTarget,
  load: OverloadProcess,
  setup: OverloadScenario
): Promise<Baseline> {
  const { callers } = setup
  const closed = async (inFlight: number): Promise<number> => {
    return (await load.run(jobOf(cluster, setup, { inFlight }))).answeredPerSecond
  }
  const bestPerSecond = Math.max(await closed(callers / 2), await closed(callers))
  const calm = await load.run(jobOf(cluster, setup, { perSecond: calmShare * bestPerSecond }))
  return { bestPerSecond, calm }
}

interface Course {
  readonly cluster: OverloadTarget
  readonly load: OverloadProcess
  readonly setup: OverloadScenario
  readonly watch: NodeMonitor
  readonly quiet: Baseline
  readonly overload: OverloadResult
  readonly raw: UnthrottledResult | null
}

async function conclude(course: Course): Promise<Outcome> {
  const { cluster, load, setup, watch, quiet, overload, raw } = course
  const { bestPerSecond, calm } = quiet
  await sleep(2_000)
  const after = await load.run({ ...jobOf(cluster, setup, { perSecond: bestPerSecond / 2 }), warmUpMs: 0 })
  const again = await load.run(jobOf(cluster, setup, { inFlight: setup.callers }))
  const peaks = [bestPerSecond, again.answeredPerSecond] as const
  const { elections, before, during } = watch.end()
  const good = overload.answeredPerSecond + (raw?.answeredPerSecond ?? 0)
  return {
    peaksPerSecond: peaks,
    calm,
    overload,
    after,
    raw,
    elections,
    nodeMiB: { before, during },
    goodput: [rounded(good / Math.min(...peaks)), rounded(good / Math.max(...peaks))],
    p99Ratio: rounded(overload.p99Ms / calm.p99Ms)
  }
}

function jobOf({ endpoints }: OverloadTarget, setup: OverloadScenario, pace: OverloadJob['pace']): OverloadJob {
  const { connections, valueBytes, getsOfHundred, spanMs: durationMs, seed } = setup
  return { endpoints, connections, valueBytes, getsOfHundred, keys, pace, timeoutMs, warmUpMs: 1_000, durationMs, seed }
}

/** Samples the nodes four times a second. */
class NodeMonitor {
  readonly #cluster: OverloadTarget
  readonly #electionsBefore: number
  readonly #before: readonly number[]
  readonly #timer: NodeJS.Timeout
  #during: readonly number[]

  constructor(cluster: OverloadTarget) {
    this.#cluster = cluster
    this.#electionsBefore = cluster.elections()
    this.#before = cluster.pids.map(anonymousMiB)
    this.#during = this.#before
    this.#timer = setInterval(() => {
      const now = cluster.pids.map(anonymousMiB)
      this.#during = this.#during.map((most, at) => Math.max(most, now[at] ?? 0))
    }, 250)
  }

  end() {
    clearInterval(this.#timer)
    return {
      elections: this.#cluster.elections() - this.#electionsBefore,
      before: this.#before,
      during: this.#during
    }
  }
}

function anonymousMiB(pid: number): number {
  return Math.round(anonymousBytesOf(pid) / 1_048_576)
}

function rounded(value: number): number {
  return Math.round(value * 100) / 100
}
