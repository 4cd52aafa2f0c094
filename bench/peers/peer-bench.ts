// Runs the same load against a peer, alternately with the product.
import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'valibot'
import { diskFigures, type LoadShape, trialShape } from '../measure.ts'
import type { PlannedRun } from '../plan.ts'
import type { BenchRun, Ratio } from '../report.ts'
import { measureBusy } from '../scenarios/busy.ts'
import { runOfEvents } from '../scenarios/events.ts'
import { measurePages } from '../scenarios/pages.ts'
import type { StoreSize, WorkloadName } from '../workloads.ts'
import { peerKinds } from './kinds.ts'
import type { Peer } from './peer.ts'

/** Workload names of the load generators; null if they do not support it. */
const workloadOf: Readonly<Record<WorkloadName, string | null>> = {
  put: 'write',
  get: 'read',
  mixed: 'mixed',
  range100: 'scan100',
  range1000: 'scan1000',
  session: 'session',
  count: 'count',
  'free-lock': 'free-lock',
  watch: 'watch',
  lock: null,
  gap: 'gap',
  restart: null,
  idle: null,
  pages: null,
  busy: null,
  million: null
}

const Printed = v.object({
  ops: v.number(),
  ops_per_s: v.number(),
  secs: v.number(),
  p50_ms: v.number(),
  p99_ms: v.number(),
  p999_ms: v.number(),
  max_ms: v.number(),
  errors: v.number(),
  cpu_user_s: v.number(),
  cpu_sys_s: v.number(),
  client_user_s: v.number(),
  client_sys_s: v.number(),
  gap_ms: v.number(),
  writes_per_s: v.number(),
  delivery_p50_ms: v.number(),
  delivery_p99_ms: v.number(),
  missing: v.number(),
  written_bytes: v.optional(v.number(), 0),
  in_flight_max: v.optional(v.number(), 0)
})
type Printed = v.InferOutput<typeof Printed>

/** Writes the keys that gets use, and the ranges if the plan reads any. */
export async function fillPeer(
  peer: Peer,
  { keys, valueBytes }: StoreSize,
  plan: readonly PlannedRun[]
): Promise<void> {
  await peer.load({ workload: 'load', keys, val: valueBytes, c: 8 })
  const { lacks } = peerKinds[peer.name]
  const readsRanges = plan.some(({ workload }) => workload.startsWith('range') && !lacks.includes(workload))
  if (readsRanges) await peer.load({ workload: 'loadscan', val: valueBytes, c: 8 })
}

/**
 * Runs each planned workload as long as ours are tried before the first measurement (`tryOut`): nodes without a
 * compiler gain little.
 */
export async function tryPeer(
  peer: Peer,
  settings: LoadShape & { readonly plan: readonly PlannedRun[] }
): Promise<void> {
  const workloads = new Set(settings.plan.map(({ workload }) => workload))
  for (const untried of ['gap', 'pages', 'busy'] as const) workloads.delete(untried)
  for (const workload of workloads) {
    const trial = { workload, connections: trialShape.connections, pace: { inFlight: trialShape.inFlight } }
    await measurePeer(peer, trial, { ...settings, durationMs: settings.trialMs })
  }
}

/** Returns null if the peer or its load generator does not support the workload. */
export async function measurePeer(peer: Peer, run: PlannedRun, settings: LoadShape): Promise<BenchRun | null> {
  const { workload, connections, pace } = run
  if (peer.name === 'redis' && (workload === 'pages' || workload === 'busy')) {
    const backend = { system: 'redis', address: peer.endpoints[0]!, pids: peer.pids } as const
    return await (workload === 'pages' ? measurePages : measureBusy)(backend, settings, run)
  }
  const named = workloadOf[workload]
  if (named === null || peerKinds[peer.name].lacks.includes(workload)) return null
  if ('perSecond' in pace && workload !== 'watch') return null
  const { store, durationMs, watchers } = settings
  const warm = `${Math.max(settings.warmUpMs, peerKinds[peer.name].warmUpMsMin)}ms`
  const callers = 'inFlight' in pace ? { c: pace.inFlight } : { rate: pace.perSecond }
  const load = { workload: named, keys: store.keys, val: store.valueBytes, ...callers, conns: connections }
  if (workload === 'gap') return await measureGaps(peer, run, { ...load, warm }, settings.kills)
  const times = { warm, dur: `${durationMs}ms` }
  const printed = v.parse(
    Printed,
    await peer.load(workload === 'watch' ? { ...load, ...times, watchers } : { ...load, ...times })
  )
  if (workload === 'watch') return runOf(peer, run, printed, figuresOfWatch(printed, watchers))
  return runOf(peer, run, printed, diskFigures(run, printed.written_bytes, printed.ops * store.valueBytes))
}

function runOf(
  { name }: Peer,
  { workload, connections, pace }: PlannedRun,
  printed: Printed,
  figures: BenchRun['figures']
): BenchRun {
  const clientSeconds = printed.client_user_s + printed.client_sys_s
  const perOperation = (seconds: number): number => Math.round((1e8 * seconds) / Math.max(1, printed.ops)) / 100
  return {
    system: name,
    workload,
    inFlight: 'inFlight' in pace ? pace.inFlight : printed.in_flight_max,
    connections,
    offeredPerSecond: 'perSecond' in pace ? pace.perSecond : null,
    opsPerSecond: Math.round(10 * printed.ops_per_s) / 10,
    p50Ms: printed.p50_ms,
    p99Ms: printed.p99_ms,
    p999Ms: printed.p999_ms,
    maxMs: printed.max_ms,
    spectrum: [
      [50, printed.p50_ms],
      [99, printed.p99_ms],
      [99.9, printed.p999_ms]
    ],
    errors: printed.errors,
    serverCpuUsPerOp: perOperation(printed.cpu_user_s + printed.cpu_sys_s),
    clientCpuUsPerOp: perOperation(clientSeconds),
    clientCores: Math.round((100 * clientSeconds) / printed.secs) / 100,
    figures
  }
}

function figuresOfWatch(printed: Printed, watchers: number): BenchRun['figures'] {
  return {
    watchers,
    writesPerSecond: Math.round(10 * printed.writes_per_s) / 10,
    deliveryP50Ms: printed.delivery_p50_ms,
    deliveryP99Ms: printed.delivery_p99_ms,
    missing: printed.missing
  }
}

/** Long enough for the slowest peer to elect a new leader. */
const gapRunMs = 15_000
/** Timeout of a call, after which it is repeated: some clients would otherwise wait long for the killed node. */
const gapCallMs = 300
/** Time for a restarted node to catch up. */
const settleMs = 2_000
const killAfterMs = 500

/** Runs the load generator once for each kill. It prints the longest pause between two acknowledgements. */
async function measureGaps(
  peer: Peer,
  run: PlannedRun,
  load: Readonly<Record<string, string | number>>,
  kills: number
): Promise<BenchRun> {
  const gapsMs: number[] = []
  let written = 0
  for (let kill = 0; kill < kills; kill++) {
    const leader = await peer.leader()
    const killed: Promise<void>[] = []
    const begun = (): void => {
      killed.push(sleep(killAfterMs).then(() => peer.kill(leader)))
    }
    const printed = v.parse(
      Printed,
      await peer.load({ ...load, dur: `${gapRunMs}ms`, timeout: `${gapCallMs}ms` }, begun)
    )
    await Promise.all(killed)
    gapsMs.push(printed.gap_ms)
    written += printed.ops
    await peer.startNode(leader)
    await sleep(settleMs)
  }
  const opsPerSecond = Math.round((1_000 * written) / (kills * gapRunMs))
  // The clients of peers report failed calls during a failover, which the product's client retries: these do
  // not count as errors.
  return runOfEvents(peer.name, run, gapsMs, { opsPerSecond, errors: 0, figures: { kills } })
}

/**
 * Ratios of the product's throughput to that of each peer in the same run; for `gap`, `pages` and `busy`, of the peer's
 * median time to the product's, and for watches at a fixed rate of writes, of the peer's delay to the product's.
 */
export function ratiosOf(runs: readonly BenchRun[]): Ratio[] {
  const own = runs.filter(({ system }) => system === 'stretto')
  return runs.flatMap(theirs => {
    const { system, workload, inFlight, connections } = theirs
    if (system === 'stretto' || system === 'ceiling') return []
    const ours = own.find(run => {
      return (
        run.workload === workload &&
        run.offeredPerSecond === theirs.offeredPerSecond &&
        (run.inFlight === inFlight || run.offeredPerSecond !== null) &&
        run.connections === connections
      )
    })
    if (ours === undefined || theirs.opsPerSecond === 0) return []
    return [{ peer: system, workload, inFlight, connections, ratio: Math.round(100 * timesAsGood(ours, theirs)) / 100 }]
  })
}

function timesAsGood(ours: BenchRun, theirs: BenchRun): number {
  if (['gap', 'pages', 'busy'].includes(ours.workload)) return theirs.p50Ms / ours.p50Ms
  if (ours.offeredPerSecond === null) return ours.opsPerSecond / theirs.opsPerSecond
  return theirs.figures['deliveryP50Ms']! / ours.figures['deliveryP50Ms']!
}
