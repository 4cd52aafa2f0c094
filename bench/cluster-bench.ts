// Runs the workloads one after another against a cluster. Separate processes generate the load.
import { fillLog } from './full-log.ts'
import type { LoadProcess } from './load-process.ts'
import { type LoadShape, measureCalls, type Target, tryOut } from './measure.ts'
import type { PlannedRun } from './plan.ts'
import type { BenchRun } from './report.ts'
import { measureBusy } from './scenarios/busy.ts'
import { measureGap } from './scenarios/failover.ts'
import { measureIdle } from './scenarios/idle.ts'
import { measureMillion } from './scenarios/large-store.ts'
import { measurePages } from './scenarios/pages.ts'
import { measureRestart } from './scenarios/restart.ts'
import { measureWatch } from './scenarios/watch.ts'
import type { TestCluster } from './test-cluster.ts'
import { applicationNames, type OperationName, plainNames, type ScenarioName, type WorkloadName } from './workloads.ts'

export interface BenchSettings extends Target, LoadShape {
  /** The nodes that scenarios may kill; null for a cluster that the benchmark has not started. */
  readonly cluster: TestCluster | null
  readonly load: LoadProcess
  /** Fills the log of `cluster` before the first run. */
  readonly fullLog?: boolean
  readonly plan: readonly PlannedRun[]
  /** No run starts after this time of `performance.now()`. */
  readonly lastBeginMs: number
  /** Called after each run, to measure other systems alternately with this one. */
  readonly between?: (run: PlannedRun, load: LoadProcess, own: BenchRun) => Promise<readonly BenchRun[]>
  readonly progress: (done: number, total: number, what: string) => void
}

export async function runClusterBench(settings: BenchSettings): Promise<BenchRun[]> {
  const { endpoints, load, plan, lastBeginMs, store, between, progress } = settings
  const runs: BenchRun[] = []
  progress(0, plan.length, 'filling')
  await load.ask({ kind: 'fill', endpoints, store }, 'done')
  if (settings.fullLog === true) await fillLog(load, settings.cluster!, store, progress)
  await tryAll(load, settings)
  for (const [number, run] of plan.entries()) {
    if (performance.now() > lastBeginMs) break
    progress(number, plan.length, describe(run))
    const own = await measure(load, settings, run)
    runs.push(own, ...((await between?.(run, load, own)) ?? []))
  }
  progress(plan.length, plan.length, 'done')
  return runs
}

/** The operation that the callers of a scenario make. */
const callsOf: Partial<Record<WorkloadName, OperationName>> = {
  million: 'mixed',
  watch: 'put',
  lock: 'put',
  gap: 'put'
}

async function tryAll(load: LoadProcess, settings: BenchSettings): Promise<void> {
  const { plan, progress } = settings
  const planned = new Set(plan.map(({ workload }) => callsOf[workload] ?? workload))
  for (const workload of [...plainNames, ...applicationNames].filter(name => planned.has(name))) {
    progress(0, plan.length, `trying ${workload}`)
    await tryOut(load, settings, workload)
  }
}

function describe({ workload, connections, pace }: PlannedRun): string {
  const how = 'inFlight' in pace ? `${pace.inFlight} in flight` : `${pace.perSecond} a second`
  return connections === 1 ? `${workload}, ${how}` : `${workload}, ${how}, ${connections} connections`
}

async function measure(load: LoadProcess, settings: BenchSettings, run: PlannedRun): Promise<BenchRun> {
  const { cluster } = settings
  const { workload } = run
  switch (workload) {
    case 'watch':
      return await measureWatch(load, settings, run)
    case 'gap':
      return await measureGap(load, killable(cluster, workload), settings, run)
    case 'restart':
      return await measureRestart(killable(cluster, workload), settings, run)
    case 'pages':
      return await measurePages({ system: 'stretto', thread: settings.thread }, settings, run)
    case 'busy':
      return await measureBusy({ system: 'stretto', thread: settings.thread }, settings, run)
    case 'idle':
      return await measureIdle(killable(cluster, workload), settings, run)
    case 'million':
      return await measureMillion(load, killable(cluster, workload), settings, run)
    default:
      return await measureCalls(load, settings, run, workload)
  }
}

function killable(cluster: TestCluster | null, workload: ScenarioName): TestCluster {
  if (cluster === null) throw new Error(`${workload} needs nodes that the benchmark has started`)
  return cluster
}
