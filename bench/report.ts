// The report of a benchmark, as JSON and as a table.
import type { PeerName } from './peers/kinds.ts'
import type { StoreSize, WorkloadName } from './workloads.ts'

/** Field names are stable; more may be added. */
export interface BenchReport {
  readonly machine: Machine
  readonly store: StoreSize
  readonly runs: readonly BenchRun[]
  /** Comparisons with other systems under the same load, measured alternately; empty if none was requested. */
  readonly ratios: readonly Ratio[]
  /** Results of the no-consensus baseline; null without comparable runs. */
  readonly ceiling: NoConsensusFigures | null
  /** Single calls beside what the machine takes for them; only those that were measured. */
  readonly floor: Partial<Floor>
}

/**
 * What a call takes at least: three processes that only exchange messages and write to their disks, see
 * `no-consensus/bare.ts`.
 */
export interface Floor {
  readonly put: FloorFigure
  readonly get: FloorFigure
  /** From the call of a put to a watcher. */
  readonly change: FloorFigure
}

export interface FloorFigure {
  /** Medians in milliseconds. */
  readonly floorMs: number
  readonly ownMs: number
  /** How many times the floor the call of the product takes. */
  readonly times: number
  /**
   * CPU time of all three processes for a call, in microseconds; null where the system does not report
   * it, and for `change`.
   */
  readonly floorCpuUs: number | null
  readonly ownCpuUs: number | null
}

interface NoConsensusFigures {
  /** Number of callers, over one connection. */
  readonly inFlight: number
  /** Operations per second without consensus; null if not measured. */
  readonly puts: number | null
  readonly gets: number | null
  /** The throughput of the product as a share of the baseline. */
  readonly share: { readonly puts: number | null; readonly gets: number | null }
  /** CPU time per operation of the baseline as a share of the product's. Other work on the machine affects it less. */
  readonly cpuShare: { readonly puts: number | null; readonly gets: number | null }
  /** The runs of the baseline. */
  readonly runs: readonly BenchRun[]
}

export interface Machine {
  readonly cpus: number
  readonly node: string
  readonly platform: string
  /** Median time of a durable 4 KiB write on the disk of the data; null for a cluster that was already running. */
  readonly fsyncMs: number | null
}

export interface BenchRun {
  readonly system: 'stretto' | 'ceiling' | PeerName
  readonly workload: WorkloadName
  readonly inFlight: number
  readonly connections: number
  /** The rate of an open loop, for which `inFlight` is the maximum; null for a closed loop. */
  readonly offeredPerSecond: number | null
  readonly opsPerSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
  readonly maxMs: number
  /** Pairs of a percentile and milliseconds. */
  readonly spectrum: readonly (readonly [number, number])[]
  readonly errors: number
  /** CPU time of all nodes; null for nodes that the benchmark has not started. */
  readonly serverCpuUsPerOp: number | null
  readonly clientCpuUsPerOp: number
  /** CPU cores used by the busiest load process. With a single thread, 1 means that it is the bottleneck. */
  readonly clientCores: number
  /** Further figures of the workload, whose names end with their unit. */
  readonly figures: Readonly<Record<string, number>>
}

export interface Ratio {
  readonly peer: string
  readonly workload: WorkloadName
  readonly inFlight: number
  readonly connections: number
  /**
   * Throughput of the product divided by that of the peer; for `gap`, `pages` and `busy`, the peer's median time
   * divided by the product's, and for watches at a fixed rate of writes, its median delay by the product's.
   */
  readonly ratio: number
}

export const runColumns = [
  'system',
  'workload',
  'offered',
  'in flight',
  'links',
  'per second',
  'p50 ms',
  'p99 ms',
  'p99.9 ms',
  'errors',
  'server us',
  'client us',
  'client cores'
]

export function rowOfRun(run: BenchRun): (string | number)[] {
  const { system, workload, offeredPerSecond, inFlight, connections, opsPerSecond, errors } = run
  const times = [run.p50Ms, run.p99Ms, run.p999Ms].map(ms => ms.toFixed(2))
  const cpu = [run.serverCpuUsPerOp?.toFixed(1) ?? '', run.clientCpuUsPerOp.toFixed(1), run.clientCores.toFixed(2)]
  const offered = offeredPerSecond === null ? 'closed' : `${grouped(offeredPerSecond)}/s`
  return [system, workload, offered, inFlight, connections, grouped(opsPerSecond), ...times, errors, ...cpu]
}

export const figureColumns = ['system', 'workload', 'in flight', 'links', 'what', 'figure']

export function rowsOfFigures({ system, workload, inFlight, connections, figures }: BenchRun): (string | number)[][] {
  return Object.entries(figures).map(([name, value]) => [
    system,
    workload,
    inFlight,
    connections,
    name,
    value.toLocaleString('en')
  ])
}

export const ratioColumns = ['against', 'workload', 'in flight', 'links', 'times as fast']

export function rowOfRatio({ peer, workload, inFlight, connections, ratio }: Ratio): (string | number)[] {
  return [peer, workload, inFlight, connections, ratio.toFixed(2)]
}

function grouped(number: number): string {
  return Math.round(number).toLocaleString('en')
}

/** Compares runs of the product with baseline runs that had as many callers. */
export function compareWithNoConsensus(
  runs: readonly BenchRun[],
  noConsensus: readonly BenchRun[]
): NoConsensusFigures | null {
  const [first] = noConsensus
  if (first === undefined) return null
  const runOf = (list: readonly BenchRun[], workload: WorkloadName): BenchRun | undefined =>
    list.find(run => {
      return (
        run.workload === workload &&
        run.connections === 1 &&
        run.inFlight === first.inFlight &&
        run.offeredPerSecond === null
      )
    })
  const share = (workload: WorkloadName, of: (own: BenchRun, most: BenchRun) => number | null): number | null => {
    const [own, most] = [runOf(runs, workload), runOf(noConsensus, workload)]
    const found = own === undefined || most === undefined ? null : of(own, most)
    return found === null ? null : Math.round(100 * found) / 100
  }
  const rate = (own: BenchRun, most: BenchRun): number => own.opsPerSecond / most.opsPerSecond
  const cpu = (own: BenchRun, most: BenchRun): number | null => {
    const [ours, least] = [cpuUsOf(own), cpuUsOf(most)]
    return ours === null || least === null ? null : least / ours
  }
  return {
    inFlight: first.inFlight,
    puts: runOf(noConsensus, 'put')?.opsPerSecond ?? null,
    gets: runOf(noConsensus, 'get')?.opsPerSecond ?? null,
    share: { puts: share('put', rate), gets: share('get', rate) },
    cpuShare: { puts: share('put', cpu), gets: share('get', cpu) },
    runs: noConsensus
  }
}

/** CPU time of the nodes and the load generator per operation. */
function cpuUsOf({ serverCpuUsPerOp, clientCpuUsPerOp }: BenchRun): number | null {
  return serverCpuUsPerOp === null ? null : serverCpuUsPerOp + clientCpuUsPerOp
}

export function noConsensusText(noConsensus: NoConsensusFigures | null): string {
  if (noConsensus === null) return ''
  const { puts, gets, share, cpuShare, inFlight } = noConsensus
  const percent = (part: number | null): string => `${Math.round(100 * (part ?? 0))} %`
  const part = (name: 'puts' | 'gets', most: number | null): string[] => {
    if (most === null) return []
    const cpu = cpuShare[name] === null ? '' : ` (each for ${percent(cpuShare[name])} of our CPU)`
    return [`${grouped(most)} ${name}/s${cpu}, of which this is ${percent(share[name])}`]
  }
  const parts = [...part('puts', puts), ...part('gets', gets)]
  return `Without consensus the same parts do, with ${inFlight} in flight, ${parts.join('; ')}.`
}

export function floorText(floor: BenchReport['floor']): string {
  const part = (name: string, figure: FloorFigure | undefined): string[] => {
    if (figure === undefined) return []
    const { floorMs, ownMs, times, floorCpuUs, ownCpuUs } = figure
    const cpu = ownCpuUs === null || floorCpuUs === null ? '' : ` (CPU: ${floorCpuUs} and ${Math.round(ownCpuUs)} us)`
    return [`a ${name} takes ${floorMs} ms, and this store ${ownMs} ms, ${times} times as long${cpu}`]
  }
  const parts = [...part('put', floor.put), ...part('get', floor.get), ...part('change for a watcher', floor.change)]
  return parts.length === 0 ? '' : `With bare messages and disk writes alone, ${parts.join('; ')}.`
}

/** CPU use at which a single thread counts as the bottleneck. */
const busyCores = 0.9

/**
 * Names the runs that the load generator may have limited: for the product and the baseline it is one
 * single-threaded process.
 */
export function loadText(runs: readonly BenchRun[]): string {
  const busy = runs.filter(({ system, clientCores }) => clientCores >= busyCores && !isPeer(system))
  const own = 'The load of ours is made by its own client in one process of Node, which has one core'
  if (busy.length === 0) return `${own}; it was never what limited.`
  const names = busy.map(({ system, workload, inFlight, clientCores }) => {
    return `${system} ${workload} at ${inFlight} (${clientCores.toFixed(2)})`
  })
  return `${own}. It was busy, and may have been what limited, in ${names.join(', ')}.`
}

function isPeer(system: BenchRun['system']): boolean {
  return system !== 'stretto' && system !== 'ceiling'
}

export function machineText({ cpus, node, platform, fsyncMs }: Machine): string {
  const machine = `${cpus} CPUs, Node ${node}, ${platform}`
  if (fsyncMs === null) return `The load came from a machine with ${machine}. The cluster's disks were not measured.`
  return `${machine}, a durable write of 4 KiB takes ${fsyncMs} ms.`
}
