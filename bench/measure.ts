// Measures one run: the load, and the CPU time of the nodes and the load generator over the same period.

import { activityOf, cpuUsOf } from './host.ts'
import type { LoadResult } from './load.ts'
import type { LoadProcess } from './load-process.ts'
import type { PlannedRun } from './plan.ts'
import type { BenchRun } from './report.ts'
import type { OperationName, StoreSize } from './workloads.ts'

/** Enough callers for V8 to optimize what a workload uses. */
export const trialShape = { connections: 16, inFlight: 64 } as const

/** Each run chooses other keys, or it would find those of the run before it in the cache. */
let runsCount = 0

/** The system to measure. */
export interface Target {
  readonly system: BenchRun['system']
  readonly endpoints: readonly string[]
  /** Process ids of the running nodes; empty if unknown. */
  readonly pids: () => readonly number[]
}

/** The store, duration and scenario settings of a run. */
export interface LoadShape {
  readonly store: StoreSize
  readonly warmUpMs: number
  /** How long a workload runs before it is measured, because new processes are slow at first. */
  readonly trialMs: number
  readonly durationMs: number
  /** Number of watchers in the workload `watch`. */
  readonly watchers: number
  /** These watchers use the option `latest`. */
  readonly latest: boolean
  /** How many times `gap` kills the leader, and `restart` all nodes. */
  readonly kills: number
  /** The option `thread` of the stores in `pages` and `busy`. */
  readonly thread: boolean
}

/** Runs the operation before it is measured. */
export async function tryOut(
  load: LoadProcess,
  { endpoints, store, trialMs }: Pick<Target & LoadShape, 'endpoints' | 'store' | 'trialMs'>,
  operation: OperationName
): Promise<void> {
  const job = {
    ...store,
    workload: operation,
    pace: { inFlight: trialShape.inFlight },
    warmUpMs: 0,
    durationMs: trialMs,
    seed: 1
  }
  await load.ask({ kind: 'run', endpoints, connections: trialShape.connections, job }, 'result')
}

/** Calls `also` at the beginning and end of the measured time. */
export async function measureCalls(
  load: LoadProcess,
  settings: Target & Pick<LoadShape, 'store' | 'warmUpMs' | 'durationMs'>,
  run: PlannedRun,
  operation: OperationName,
  also: (at: 'begin' | 'end') => void = () => {}
): Promise<BenchRun> {
  const { connections, pace } = run
  const { warmUpMs, durationMs, store, endpoints } = settings
  const job = { ...store, workload: operation, pace, warmUpMs, durationMs, seed: ++runsCount }
  const cpu: { begin: number | null; end: number | null } = { begin: null, end: null }
  const written = { begin: Number.NaN, end: Number.NaN }
  const { result } = await load.ask({ kind: 'run', endpoints, connections, job }, 'result', at => {
    const pids = settings.pids()
    cpu[at] = pids.length === 0 ? null : cpuUsOf(pids)
    written[at] = activityOf(pids)?.writtenBytes ?? Number.NaN
    also(at)
  })
  if (result.operations === 0) {
    throw new Error(`no ${run.workload} was answered: ${result.firstError ?? 'not within the measured time'}`)
  }
  const measured = benchRun(settings, run, result, cpu.begin === null || cpu.end === null ? null : cpu.end - cpu.begin)
  return { ...measured, figures: diskFigures(run, written.end - written.begin, result.operations * store.valueBytes) }
}

/** For puts: the bytes that all nodes together wrote to disk for each byte of a value, if the system reports them. */
export function diskFigures({ workload }: PlannedRun, writtenBytes: number, valueBytes: number): BenchRun['figures'] {
  const isKnown = workload === 'put' && writtenBytes > 0 && valueBytes > 0
  return isKnown ? { diskBytesPerByte: rounded(writtenBytes / valueBytes, 1) } : {}
}

function benchRun(
  { system }: Target,
  { workload, connections, pace }: PlannedRun,
  result: LoadResult,
  serverCpuUs: number | null
): Omit<BenchRun, 'figures'> {
  const { operations, elapsedMs, cpuUs } = result
  return {
    system,
    workload,
    inFlight: 'inFlight' in pace ? pace.inFlight : result.inFlightMax,
    connections,
    offeredPerSecond: 'perSecond' in pace ? pace.perSecond : null,
    opsPerSecond: rounded((operations * 1_000) / elapsedMs, 1),
    p50Ms: rounded(result.p50Ms, 3),
    p99Ms: rounded(result.p99Ms, 3),
    p999Ms: rounded(result.p999Ms, 3),
    maxMs: rounded(result.maxMs, 3),
    spectrum: result.spectrum.map(([share, ms]) => [share, rounded(ms, 3)]),
    errors: result.errors,
    serverCpuUsPerOp: serverCpuUs === null ? null : rounded(serverCpuUs / operations, 2),
    clientCpuUsPerOp: rounded(cpuUs / operations, 2),
    clientCores: rounded(cpuUs / 1_000 / elapsedMs, 2)
  }
}

export function rounded(value: number, digits: number): number {
  return Number(value.toFixed(digits))
}

export function medianOf(figures: readonly number[]): number {
  return figures.toSorted((a, b) => a - b)[figures.length >> 1]!
}
