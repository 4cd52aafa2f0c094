// The JSON fields `runs`, `ratios`, `ceiling` and `floor`, which have the medians of the key-value workloads.
import type { Result, SystemResult } from '../../runner/result.ts'
import { rounded } from '../../runner/spread.ts'
import type { BaselineName } from '../../systems/baselines/baselines.ts'
import { withoutBaselines } from '../report.ts'

export function keyValueFields(all: readonly Result[]) {
  // These fields could not tell a frozen leader from a killed one.
  const results = all.filter(
    ({ parameters }) => 'connections' in parameters && !('dimension' in parameters) && parameters['fault'] !== 'frozen'
  )
  const plain = results.map(withoutBaselines)
  return {
    runs: plain.flatMap(result => result.systems.map(system => releasedRun(result, system))),
    ratios: plain.flatMap(result =>
      result.comparisons.flatMap(({ against, ratio }) => {
        const { workload, inFlight, connections } = releasedRun(result, result.systems[0]!)
        return ratio === null ? [] : { peer: against, workload, inFlight, connections, ratio: rounded(ratio.median, 2) }
      })
    ),
    ceiling: ceilingOf(pairsWith('ceiling', results)),
    floor: Object.fromEntries(pairsWith('floor', results).map(floorOf))
  }
}

export function releasedRun({ workload, parameters, metrics }: Result, system: SystemResult) {
  const medians = Object.fromEntries(Object.entries(system.figures).map(([name, { median }]) => [name, median]))
  const { opsPerSecond = 0, p50Ms = 0, p99Ms = 0, p999Ms = 0, maxMs = 0, inFlightMax = 0, ...rest } = medians
  const { offeredPerSecond = null, serverCpuUsPerOp = null, clientCpuUsPerOp = 0, clientCores = 0, ...figures } = rest
  // The latencies of a workload that kills nodes are those of its few pauses.
  const pause = metrics[0].name === 'pauseMs' ? system.figures['pauseMs'] : undefined
  return {
    system: system.name,
    workload,
    inFlight: parameters['inFlight'] ?? inFlightMax,
    connections: parameters['connections'],
    offeredPerSecond: parameters['perSecond'] ?? offeredPerSecond,
    opsPerSecond,
    ...(pause === undefined
      ? { p50Ms, p99Ms, p999Ms, maxMs }
      : { p50Ms: pause.median, p99Ms: pause.max, p999Ms: pause.max, maxMs: pause.max }),
    spectrum: system.percentiles,
    errors: system.errors,
    serverCpuUsPerOp,
    clientCpuUsPerOp,
    clientCores,
    figures
  }
}

type Run = ReturnType<typeof releasedRun>
type Pair = readonly [own: Run, baseline: Run]

/** The CPU time of the servers and the callers for one call. */
export function cpuUsOfRun({ serverCpuUsPerOp, clientCpuUsPerOp }: Run): number {
  return rounded((serverCpuUsPerOp ?? Number.NaN) + clientCpuUsPerOp, 2)
}

function pairsWith(baseline: BaselineName, results: readonly Result[]): Pair[] {
  return results.flatMap(result =>
    result.systems
      .filter(({ name }) => name === baseline)
      .map((other): Pair => [releasedRun(result, result.systems[0]!), releasedRun(result, other)])
  )
}

function ceilingOf(pairs: readonly Pair[]) {
  if (pairs.length === 0) return null
  const both = (figure: (...pair: Pair) => number) => {
    const [puts, gets] = ['put', 'get'].map(name => pairs.find(([own]) => own.workload === name))
    return { puts: puts ? rounded(figure(...puts), 2) : null, gets: gets ? rounded(figure(...gets), 2) : null }
  }
  return {
    inFlight: pairs[0]![0].inFlight,
    ...both((_, baseline) => baseline.opsPerSecond),
    share: both((own, baseline) => own.opsPerSecond / baseline.opsPerSecond),
    cpuShare: both((own, baseline) => cpuUsOfRun(baseline) / cpuUsOfRun(own)),
    runs: pairs.map(([, baseline]) => baseline)
  }
}

function floorOf([own, { p50Ms: floorMs, serverCpuUsPerOp: floorCpuUs }]: Pair): [string, object] {
  const isChange = own.workload === 'watch'
  const ownMs = isChange ? own.figures['deliveryP50Ms']! : own.p50Ms
  const ownCpuUs = isChange ? null : own.serverCpuUsPerOp
  return [
    isChange ? 'change' : own.workload,
    { floorMs, ownMs, times: rounded(ownMs / floorMs, 2), floorCpuUs, ownCpuUs }
  ]
}
