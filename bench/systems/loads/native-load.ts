// Calls a peer through its load generator in Go or Java, whose sources are in `bench/peers`.
import * as v from 'valibot'
import { timelineOf } from '../../runner/callers.ts'
import type { Sample } from '../../runner/workload.ts'
import type { PeerCluster } from '../peer-cluster.ts'
import type { Load, LoadJob } from './load.ts'
import { fasterRoute, type Route, routeEndpoints } from './routes.ts'

/** For each operation, what the generators call it and the storing of its data. */
const nativeNames: Readonly<Record<string, readonly [workload: string, fill: string]>> = {
  put: ['write', 'load'],
  get: ['read', 'load'],
  command: ['write', 'load'],
  query: ['read', 'load'],
  mixed: ['mixed', 'load'],
  range100: ['scan100', 'loadscan'],
  range1000: ['scan1000', 'loadscan'],
  watch: ['watch', 'load'],
  failover: ['gap', 'load'],
  'ycsb-a': ['ycsb-a', 'loadycsb'],
  'ycsb-b': ['ycsb-b', 'loadycsb'],
  'ycsb-c': ['ycsb-c', 'loadycsb'],
  'ycsb-e': ['ycsb-e', 'loadycsb']
}

/** A store may drop a call while it has no leader. The wait for a retry adds to its pause, so that wait is short. */
const failoverRetryMs = 100
/** A put through a follower crosses between zones this often. */
const hopsPerPut = 6
/** The version of the generators in Go since which they draw the keys of YCSB as ours does. */
const ycsbVersionMin = 2
/** The version of the programs in Go since which the server on hashicorp/raft batches the writes of one connection. */
const commandVersionMin = 3
/** An open loop has this many callers at its disposal. */
const openLoopCallers = 2_000

const Printed = v.object({
  ...v.entriesFromList(['ops', 'secs', 'errors', 'p50_ms', 'p99_ms', 'p999_ms', 'max_ms', 'gap_ms'], v.number()),
  ...v.entriesFromList(['cpu_user_s', 'cpu_sys_s', 'client_user_s', 'client_sys_s'], v.number()),
  ...v.entriesFromList(['writes_per_s', 'delivery_p50_ms', 'delivery_p99_ms', 'missing'], v.number()),
  ...v.entriesFromList(['written_bytes', 'in_flight_max'], v.optional(v.number())),
  version: v.optional(v.number(), 1),
  first_error: v.optional(v.string(), ''),
  percentiles: v.nullish(v.array(v.tuple([v.number(), v.number()]))),
  timeline: v.nullish(v.array(v.number()), [])
})

export function createNativeLoad(cluster: PeerCluster): Load {
  const filled = new Set<string>()
  let route: Route = 'leader'
  return {
    async fill(operation, { keys, valueBytes }) {
      const [, workload] = nativeNames[operation]!
      if (!filled.has(`${workload} ${keys}`)) await cluster.runLoad({ workload, keys, val: valueBytes, c: 8 })
      filled.add(`${workload} ${keys}`)
    },
    async chooseRoute(job) {
      if (cluster.peer.followsLeader || job.connections === 1) route = 'leader'
      else route = await fasterRoute<Route>(job, ['leader', 'all'], (trial, each) => runJob(cluster, trial, each))
    },
    run: (job, onBegin) => runJob(cluster, job, route, onBegin)
  }
}

async function runJob(cluster: PeerCluster, job: LoadJob, route: Route, onBegin?: () => void): Promise<Sample> {
  const { operation, pace, watchers, delayMs = 0 } = job
  const endpoints = cluster.peer.followsLeader
    ? cluster.endpoints
    : routeEndpoints(cluster.endpoints, await cluster.findLeader(), route, job)
  const options = {
    endpoints: endpoints.join(),
    workload: nativeNames[operation]![0],
    keys: job.keys,
    val: job.valueBytes,
    conns: job.connections,
    warm: `${Math.round(Math.max(job.leadInMs, cluster.peer.leadInMsMin ?? 0))}ms`,
    dur: `${Math.round(job.durationMs)}ms`,
    ...('inFlight' in pace ? { c: pace.inFlight } : { c: openLoopCallers, rate: pace.perSecond }),
    ...(watchers !== undefined && { watchers: watchers.count }),
    ...(operation === 'failover' && { timeout: `${failoverRetryMs + hopsPerPut * delayMs}ms` })
  }
  const printed = v.parse(Printed, await cluster.runLoad(options, onBegin))
  // The earliest generators print no percentiles, and ignore a rate unless they watch.
  const ignoresRate = 'perSecond' in pace && watchers === undefined && printed.percentiles === undefined
  const versionMin = operation === 'command' ? commandVersionMin : operation.startsWith('ycsb') ? ycsbVersionMin : 1
  if (ignoresRate || printed.version < versionMin)
    throw new Error('its load generator is from an earlier release: run bench/peers/setup.sh again')
  const sample = sampleOf(printed, job)
  return { ...sample, figures: { ...sample.figures, endpoints: endpoints.length } }
}

function sampleOf(printed: v.InferOutput<typeof Printed>, { operation, watchers }: LoadJob): Sample {
  const { ops, secs } = printed
  // A generator prints a time of 0 if it has not seen a single call end.
  const known = (ms: number): number => ms || Number.NaN
  const [p50Ms, p99Ms, p999Ms] = [known(printed.p50_ms), known(printed.p99_ms), known(printed.p999_ms)]
  const clientSeconds = printed.client_user_s + printed.client_sys_s
  const figures = {
    opsPerSecond: ops / secs,
    p50Ms,
    p99Ms,
    p999Ms,
    maxMs: known(printed.max_ms),
    inFlightMax: printed.in_flight_max || Number.NaN,
    serverCpuUsPerOp: (1e6 * (printed.cpu_user_s + printed.cpu_sys_s)) / ops,
    clientCpuUsPerOp: (1e6 * clientSeconds) / ops,
    clientCores: clientSeconds / secs,
    diskBytesPerOp: (printed.written_bytes ?? Number.NaN) / ops,
    ...(operation === 'failover' && { pauseMs: printed.gap_ms }),
    ...(watchers !== undefined && {
      writesPerSecond: printed.writes_per_s,
      deliveryP50Ms: known(printed.delivery_p50_ms),
      deliveryP99Ms: known(printed.delivery_p99_ms),
      missing: printed.missing
    })
  }
  return {
    figures,
    // During a failover these clients report failed calls, which stretto's client retries.
    errors: operation === 'failover' ? 0 : printed.errors,
    errorTexts: printed.first_error === '' ? [] : [printed.first_error],
    percentiles: printed.percentiles ?? [
      [50, p50Ms],
      [99, p99Ms],
      [99.9, p999Ms]
    ],
    timeline: timelineOf(printed.timeline)
  }
}
