// Finds the peak throughput of a cluster, offers it a multiple of that, and then lets it recover.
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
  /** Duration of each phase, milliseconds: peak, overload and recovery. */
  readonly spanMs: number
  readonly seed: number
}

export interface Outcome {
  readonly overload: OverloadResult
  /** Recovery: half of the peak, two seconds after the overload. */
  readonly after: OverloadResult
  /** Results of the client without flow control, if there was one. */
  readonly raw: UnthrottledResult | null
  readonly elections: number
  /** Highest memory use of each node before and during the overload, MiB. */
  readonly nodeMiB: { readonly before: readonly number[]; readonly during: readonly number[] }
}

const keys = 10_000
const timeoutMs = 4_000
/** Delay before the overload is measured: the client needs time to learn the capacity of the cluster. */
const overloadWarmUpMs = 2_500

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
  const peakPerSecond = await measurePeak(cluster, load, setup)
  const watch = new NodeMonitor(cluster)
  const pace = { perSecond: times * peakPerSecond }
  const overload = await load.run({ ...jobOf(cluster, setup, pace), warmUpMs: overloadWarmUpMs })
  return conclude({ cluster, load, setup, watch, peakPerSecond, overload, raw: null })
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
  const peakPerSecond = await measurePeak(cluster, ours, setup)
  const watch = new NodeMonitor(cluster)
  const rawJob = {
    address: await cluster.leader(),
    connections: 1,
    perSecond: times * peakPerSecond,
    valueBytes: setup.valueBytes[0]!,
    warmUpMs: overloadWarmUpMs,
    durationMs: spanMs,
    seed
  }
  const [raw, overload] = await Promise.all([
    other.runUnthrottled(rawJob),
    ours.run({ ...jobOf(cluster, setup, { perSecond: peakPerSecond / 5 }), warmUpMs: overloadWarmUpMs })
  ])
  return conclude({ cluster, load: ours, setup, watch, peakPerSecond, overload, raw })
}

/** Returns the calls a second of the better of two closed loops. */
async function measurePeak(cluster: OverloadTarget, load: OverloadProcess, setup: OverloadScenario): Promise<number> {
  const { callers } = setup
  const closed = async (inFlight: number): Promise<number> => {
    return (await load.run(jobOf(cluster, setup, { inFlight }))).answeredPerSecond
  }
  return Math.max(await closed(callers / 2), await closed(callers))
}

interface Course {
  readonly cluster: OverloadTarget
  readonly load: OverloadProcess
  readonly setup: OverloadScenario
  readonly watch: NodeMonitor
  readonly peakPerSecond: number
  readonly overload: OverloadResult
  readonly raw: UnthrottledResult | null
}

async function conclude(course: Course): Promise<Outcome> {
  const { cluster, load, setup, watch, peakPerSecond, overload, raw } = course
  await sleep(2_000)
  const after = await load.run({ ...jobOf(cluster, setup, { perSecond: peakPerSecond / 2 }), warmUpMs: 0 })
  const { elections, before, during } = watch.end()
  return { overload, after, raw, elections, nodeMiB: { before, during } }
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
