// Controls the processes that call one cluster of stretto: one for the callers, and further ones for watchers.
import type { RemoteObject } from '../../runner/remote-object.ts'
import type { Testbed } from '../../runner/testbed.ts'
import type { Sample } from '../../runner/workload.ts'
import type { Load, LoadJob } from './load.ts'
import type { LoadGenerator, LoadTarget } from './load-generator.ts'
import type { Deliveries } from './watchers.ts'

/** A single process would need more CPU time for receiving changes than three nodes for sending them. */
const watchingProcessesMax = 2

export async function startStrettoLoad(testbed: Testbed, target: LoadTarget): Promise<Load> {
  const start = async (): Promise<RemoteObject<LoadGenerator>> => {
    // The environment has the login and the TLS options.
    const generator = testbed.serve<LoadGenerator>('load', process.env)
    await generator.call('open', target)
    return generator
  }
  const callers = await start()
  let watching = { connections: 0, processes: [] as RemoteObject<LoadGenerator>[] }

  /** The watchers stay from turn to turn, so that their processes are warm. */
  async function adjustWatchers({ watchers = { count: 0, latest: false }, connections }: LoadJob): Promise<void> {
    const length = Math.min(watchingProcessesMax, connections, watchers.count)
    if (length === watching.processes.length && connections === watching.connections) return
    await Promise.all(watching.processes.map(each => each.close()))
    watching = { connections, processes: await Promise.all(Array.from({ length }, start)) }
    const part = (all: number, at: number): number => Math.floor((all + at) / length)
    for (const [at, each] of watching.processes.entries())
      await each.call('watch', part(connections, at), part(watchers.count, at), watchers.latest)
  }

  return {
    fill: (operation, size) => callers.call('fill', operation, size),
    warmCache: size => callers.call('warmCache', size),
    async run(job, onBegin) {
      await adjustWatchers(job)
      const connections = job.watchers === undefined ? job.connections : 1
      await callers.call('connect', connections)
      if (onBegin !== undefined) setTimeout(onBegin, job.leadInMs)
      const [sample, ...deliveries] = await Promise.all([
        callers.call('run', { ...job, connections }),
        ...watching.processes.map(each => each.call('measureWatchers', job))
      ])
      return deliveries.length === 0 ? sample : withDeliveries(sample, deliveries)
    }
  }
}

/** With watchers, an operation is a delivered change. The latencies remain those of the writers. */
function withDeliveries(written: Sample, deliveries: readonly Deliveries[]): Sample {
  const sum = (name: keyof Deliveries): number => deliveries.reduce((total, each) => total + each[name], 0)
  const most = (name: keyof Deliveries): number => Math.max(...deliveries.map(each => each[name]))
  const { opsPerSecond: writes, serverCpuUsPerOp, clientCores } = written.figures
  const figures = {
    ...written.figures,
    opsPerSecond: sum('perSecond'),
    writesPerSecond: writes!,
    serverCpuUsPerOp: (serverCpuUsPerOp! * writes!) / sum('perSecond'),
    clientCpuUsPerOp: (1e6 * (clientCores! + sum('cores'))) / sum('perSecond'),
    clientCores: Math.max(clientCores!, most('cores')),
    deliveryP50Ms: most('p50Ms'),
    deliveryP99Ms: most('p99Ms')
  }
  return { ...written, figures }
}
