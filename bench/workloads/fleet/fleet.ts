// The workload `fleet`: what the servers spend on many clients that only hold a watch or a lease.
import { setTimeout as sleep } from 'node:timers/promises'
import { startCostMeter } from '../../runner/host.ts'
import { costMetric, countText } from '../../runner/metric.ts'
import type { RemoteObject } from '../../runner/remote-object.ts'
import type { Case, Starter, System, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { findClient, requireCurrentBuild } from '../../systems/packages.ts'
import { peerStarter } from '../../systems/peer-cluster.ts'
import type { Servers } from '../../systems/servers.ts'
import { StrettoCluster } from '../../systems/stretto-cluster.ts'
import { FleetInstance, type Holding, renewalMs, startMsOf } from './instance.ts'

/** It has no `pids`, because the runner would wait in vain for its servers to become idle. */
interface Fleet extends System {
  readonly servers: Servers
  readonly build: string | undefined
  readonly instance: RemoteObject<FleetInstance>
}

const warmUpTurns = 5

export const fleetWorkload: Workload = {
  summary: 'Measures what the servers spend on a thousand clients that only hold a watch or a lease. It needs Linux.',
  options: ['calls', 'duration', 'connections'],
  peers: ['etcd'],
  calls: ['watch', 'lease'] satisfies Holding[],
  createInstance: () => new FleetInstance(),
  plan(settings) {
    const { calls, connections = [1_000] } = settings
    return calls.flatMap(holding => connections.map(count => fleetCase(settings, holding as Holding, count)))
  }
}

function fleetCase(settings: WorkloadSettings, holding: Holding, count: number): Case<Fleet> {
  const { rounds = 5, durationMs: turnMs = renewalMs } = settings
  return {
    title: `${countText(count, 'client')} with a ${holding} each`,
    parameters: { call: holding, connections: count },
    metrics: [costMetric('cpuMsPerSecond', 'CPU time', 'ms/s'), costMetric('wakeUpsPerSecond', '', 'wake-ups/s')],
    processes: 'warm',
    fixture: { name: `fleet ${holding} ${count}`, starterOf: system => fleetStarter(settings, system) },
    rounds,
    turnMs,
    prepareMs: (startMsOf(count) + warmUpTurns * turnMs) / settings.systems.length,
    async prepare({ servers: { endpoints }, build, instance }, _turn, yieldTurn) {
      // The fleets of all systems start together, because an earlier one would have a longer warm-up.
      await yieldTurn?.()
      const started = instance.call('start', { endpoints, build }, count, holding)
      await Promise.all([started.then(() => sleep(warmUpTurns * turnMs)), yieldTurn?.()])
    },
    async measure({ servers }) {
      const readCost = startCostMeter(servers.pids)
      await sleep(turnMs)
      const { elapsedMs, cpuMs, wakeUps } = readCost()
      const seconds = elapsedMs / 1_000
      return { figures: { cpuMsPerSecond: cpuMs / seconds, wakeUpsPerSecond: wakeUps / seconds } }
    },
    async finish({ instance }) {
      const holders = await instance.call('countHolders')
      if (holders < count) throw new Error(`${count - holders} of ${count} clients have lost their ${holding}`)
      return { holders }
    }
  }
}

/** @throws UsageError if the store or its client is not installed */
function fleetStarter({ workload, builds }: WorkloadSettings, system: string): Starter<Fleet> {
  const build = builds[system]
  if (build !== undefined) {
    requireCurrentBuild(`the workload ${workload}`)
    return async (testbed, zones) => {
      const servers = await StrettoCluster.start(testbed, zones, build)
      return { description: servers.description, servers, build, instance: testbed.serve(workload) }
    }
  }
  const start = peerStarter(system)
  findClient('etcd3')
  return async (testbed, zones) => {
    const servers = await start(testbed, zones)
    const description = `${servers.release}, with three members and the client etcd3`
    return { description, servers, build, instance: testbed.serve(workload) }
  }
}
