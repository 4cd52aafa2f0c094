// `watch`: callers write one key, which many watchers observe over the connections of the run. Operations are delivered
// changes. Latencies are those of the writers, which show the cost of the watchers.
import { setTimeout as sleep } from 'node:timers/promises'
import { LoadProcess } from '../load-process.ts'
import { type LoadShape, measureCalls, rounded, type Target, tryOut } from '../measure.ts'
import type { PlannedRun } from '../plan.ts'
import type { BenchRun } from '../report.ts'
import type { WatcherResult } from '../watchers.ts'

/** A single process would need more CPU time for receiving than three nodes for sending. */
const processesMax = 2

export async function measureWatch(
  load: LoadProcess,
  settings: Target & LoadShape,
  run: PlannedRun
): Promise<BenchRun> {
  const { endpoints, watchers, latest } = settings
  const count = Math.min(processesMax, run.connections, watchers)
  const part = (all: number, at: number): number => Math.floor((all + at) / count)
  const processes = Array.from({ length: count }, () => new LoadProcess(load.prefix))
  const ask = async (): Promise<WatcherResult[]> =>
    await Promise.all(processes.map(async each => (await each.ask({ kind: 'watch-result' }, 'watch-result')).result))
  try {
    await Promise.all(
      processes.map(async (each, at) => {
        const connections = part(run.connections, at)
        await each.ask({ kind: 'watch', endpoints, connections, watchers: part(watchers, at), latest }, 'done')
      })
    )
    // The watching processes are new, and the nodes may have had no watchers yet.
    await tryOut(load, settings, 'watch')
    await awaitCaughtUp(ask)
    const results: Promise<WatcherResult[]>[] = []
    // A busy process may answer the first request only after the second is due.
    const askNext = (): void => void results.push((results.at(-1) ?? Promise.resolve()).then(ask))
    const written = await measureCalls(load, settings, { ...run, connections: 1 }, 'watch', askNext)
    const [begin, end] = await Promise.all(results)
    return withDeliveries(written, run.connections, watchers, begin!, end!)
  } finally {
    await Promise.all(processes.map(each => each.close()))
  }
}

/** At its highest rate a system is saturated, and its delay only measures the length of the run. */
const equalRateShare = 0.8

/**
 * Writers in a closed loop write more to a faster system, whose watchers then have more to receive. So the
 * delays are compared in a further run, at a rate that all systems have reached in `measured`. Null if there
 * is nothing to compare.
 */
export function atEqualRate(run: PlannedRun, measured: readonly BenchRun[]): PlannedRun | null {
  if (run.workload !== 'watch' || 'perSecond' in run.pace || measured.length < 2) return null
  const lowest = Math.min(...measured.map(({ figures }) => figures['writesPerSecond']!))
  return { ...run, pace: { perSecond: Math.max(1, Math.round(equalRateShare * lowest)) } }
}

const quietMs = 100

/** Changes that a watcher still lacks would count for the next run. */
async function awaitCaughtUp(ask: () => Promise<readonly WatcherResult[]>): Promise<void> {
  for (let last = -1; ; await sleep(quietMs)) {
    const deliveries = (await ask()).reduce((sum, result) => sum + result.deliveries, 0)
    if (deliveries === last) return
    last = deliveries
  }
}

function withDeliveries(
  written: BenchRun,
  connections: number,
  watchers: number,
  begin: readonly WatcherResult[],
  end: readonly WatcherResult[]
): BenchRun {
  const perSecond = (of: (result: WatcherResult) => number): number =>
    end.reduce((sum, result, at) => sum + (1_000 * (of(result) - of(begin[at]!))) / (result.atMs - begin[at]!.atMs), 0)
  const deliveries = perSecond(result => result.deliveries)
  const busiest = Math.max(
    written.clientCores,
    ...end.map((result, at) => (result.cpuUs - begin[at]!.cpuUs) / 1_000 / (result.atMs - begin[at]!.atMs))
  )
  const writes = written.opsPerSecond
  const clientUs = written.clientCpuUsPerOp * writes + perSecond(result => result.cpuUs)
  return {
    ...written,
    connections,
    opsPerSecond: rounded(deliveries, 1),
    errors: written.errors + end.reduce((sum, result) => sum + result.missing, 0),
    serverCpuUsPerOp:
      written.serverCpuUsPerOp === null ? null : rounded((written.serverCpuUsPerOp * writes) / deliveries, 2),
    clientCpuUsPerOp: rounded(clientUs / deliveries, 2),
    clientCores: rounded(busiest, 2),
    figures: {
      watchers,
      writesPerSecond: rounded(writes, 1),
      deliveryP50Ms: rounded(Math.max(...end.map(result => result.p50Ms)), 3),
      deliveryP99Ms: rounded(Math.max(...end.map(result => result.p99Ms)), 3)
    }
  }
}
