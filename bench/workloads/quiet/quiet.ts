// The workload `quiet`: how long an application with few requests waits for a call, and what that call costs.
import { setTimeout as sleep } from 'node:timers/promises'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { formatDuration } from '../../../lib/base/text/duration-text.ts'
import { WrongAnswer } from '../../runner/callers.ts'
import { startCostMeter } from '../../runner/host.ts'
import { costMetric, latencyMetrics } from '../../runner/metric.ts'
import { paceText } from '../../runner/pace.ts'
import { medianOf, quantileOf } from '../../runner/spread.ts'
import type { Case, Figures, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { zoneCount } from '../../runner/zones.ts'
import { type Deployment, deploymentFixture } from '../../systems/deployment.ts'
import { callNames } from './application.ts'
import { findFault } from './audit.ts'
import { type PacedCall, QuietInstance } from './instance.ts'
import { postgresSchema } from './postgres.ts'

type QuietSystem = Deployment<QuietInstance>

/** A turn has this time before its first call for setting the timers, and after its last one for the replicas. */
const marginMs = 25
/** The turns without calls to the store vary little, so they can be short. */
const idleMsMax = 2_000
/** The expected time of a call in the warm-up. */
const warmUpCallMs = 5

export const quietWorkload: Workload = {
  summary: 'Makes 30 calls a second from three instances of an application.',
  options: ['duration', 'rate', 'warm-up', 'no-thread'],
  peers: ['postgres', 'postgres-prepared', 'etcd'],
  calls: callNames,
  createInstance: () => new QuietInstance(),
  plan
}

function plan(settings: WorkloadSettings): Case<QuietSystem>[] {
  const { perSecond = 30, durationMs = 4_000, rounds = 5, warmUpCalls } = settings
  if ((perSecond * durationMs) / 1_000 < zoneCount)
    throw new UsageError(
      `--duration ${formatDuration(durationMs)} is too short for a call of each instance at --rate ${perSecond}`
    )
  const calls = callNames.filter(call => settings.calls.includes(call))
  const idleMs = Math.min(durationMs, idleMsMax)
  const common = {
    fixture: deploymentFixture<QuietInstance>(settings, { schema: postgresSchema }),
    processes: warmUpCalls > 0 ? 'warm' : 'new',
    rounds
  } as const
  const baselines = new Map<QuietSystem, PacedTurn[]>()
  const idle: Case<QuietSystem> = {
    ...common,
    title: 'no calls',
    parameters: { call: 'idle', perSecond, durationMs },
    metrics: [costMetric('cpuMs', 'CPU time', 'ms/s'), costMetric('wakeUps', '', 'wake-ups/s')],
    turnMs: 2 * idleMs,
    prepareMs: calls.length * warmUpCalls * warmUpCallMs + durationMs,
    async prepare({ instances }) {
      await instances[0]!.call('fill')
      for (const call of calls) await Promise.all(instances.map(each => each.call('warmUp', call, warmUpCalls)))
      // Work that the store has left over from these calls must not count as its baseline.
      await sleep(durationMs)
    },
    async measure(system) {
      const [resting, baseline] = [
        await paceTurn(system, 'none', 0, idleMs),
        await paceTurn(system, 'none', perSecond, idleMs)
      ]
      baselines.set(system, [...(baselines.get(system) ?? []), baseline])
      const { cpuMs: baselineCpuMs, wakeUps: baselineWakeUps } = costOfSecond(baseline)
      return { figures: { ...costOfSecond(resting), baselineCpuMs, baselineWakeUps } }
    }
  }
  const caseOf = (call: PacedCall): Case<QuietSystem> => ({
    ...common,
    title: `${call}, ${paceText({ perSecond })}`,
    parameters: { call, perSecond, durationMs },
    metrics: [...latencyMetrics, costMetric('cpuMs', 'CPU time')],
    turnMs: durationMs,
    measure: async system => ({
      figures: figuresOfTurn(await paceTurn(system, call, perSecond, durationMs), baselines.get(system)!)
    }),
    finish: audit
  })
  return [idle, ...calls.map(caseOf)]
}

/** The CPU time and the wake-ups are those of all processes of the system. */
export interface PacedTurn extends Record<'elapsedMs' | 'cpuMs' | 'wakeUps', number> {
  /** The time of each call in the zone of the leader or primary. */
  readonly besideLeaderMs: readonly number[]
  readonly elsewhereMs: readonly number[]
}

/** The instances call in rotation. The times vary, so that calls do not fall in step with the timers of a store. */
async function paceTurn(
  { instances, pids }: QuietSystem,
  call: PacedCall,
  perSecond: number,
  durationMs: number
): Promise<PacedTurn> {
  const length = Math.round((perSecond * durationMs) / 1_000)
  const delaysMs = Array.from({ length }, (_, at) => marginMs + ((at + Math.random() / 2) * 1_000) / perSecond)
  const delaysOf = (zone: number) => delaysMs.filter((_, at) => at % instances.length === zone)
  const isBesideLeader = await Promise.all(instances.map(instance => instance.call('isBesideLeader')))
  const readCost = startCostMeter(pids)
  const paced = instances.slice(0, length).map((instance, zone) => instance.call('pace', call, delaysOf(zone)))
  const [times] = await Promise.all([Promise.all(paced), sleep(durationMs + 2 * marginMs)])
  return {
    ...readCost(),
    besideLeaderMs: times.filter((_, zone) => isBesideLeader[zone]).flat(),
    elsewhereMs: times.filter((_, zone) => !isBesideLeader[zone]).flat()
  }
}

function costOfSecond({ elapsedMs, cpuMs, wakeUps }: PacedTurn): Record<'cpuMs' | 'wakeUps', number> {
  return { cpuMs: (1_000 * cpuMs) / elapsedMs, wakeUps: (1_000 * wakeUps) / elapsedMs }
}

/** The cost of a call leaves out that of the `baselines`, in which the timers of the benchmark ran without calls. */
export function figuresOfTurn(turn: PacedTurn, baselines: readonly PacedTurn[]): Figures {
  const times = [...turn.besideLeaderMs, ...turn.elsewhereMs]
  const costOfCall = (name: 'cpuMs' | 'wakeUps'): number =>
    (turn[name] - (medianOf(baselines.map(each => costOfSecond(each)[name])) * turn.elapsedMs) / 1_000) / times.length
  return {
    count: times.length,
    p50Ms: medianOf(times),
    p99Ms: quantileOf(times, 0.99),
    besideLeaderMs: medianOf(turn.besideLeaderMs),
    elsewhereMs: medianOf(turn.elsewhereMs),
    cpuMs: costOfCall('cpuMs'),
    wakeUps: costOfCall('wakeUps')
  }
}

async function audit({ instances }: QuietSystem): Promise<Figures> {
  const bids = (await Promise.all(instances.map(instance => instance.call('acknowledgedBids')))).flat()
  for (const instance of instances) {
    const fault = findFault(await instance.call('readIndex'), bids)
    if (fault !== null) throw new WrongAnswer(fault)
  }
  return { transactions: bids.length }
}
