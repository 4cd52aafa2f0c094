// The cases of the workloads whose callers repeat one operation of a key-value store.
import { isDeepStrictEqual } from 'node:util'
import { countText, latencyMetrics, rateMetric } from '../../runner/metric.ts'
import { pacesOf, paceText } from '../../runner/pace.ts'
import type { Settings } from '../../runner/settings.ts'
import type { Case, Sample, Turn, WorkloadSettings } from '../../runner/workload.ts'
import { type KeyValueStore, keyValueFixture, type StoreJob } from '../../systems/key-value-store.ts'
import type { LoadWorkload, Operation } from '../../systems/loads/load.ts'

/** These workloads can be mixed freely, so each accepts the options of all of them. */
export const keyValueOptions =
  'duration in-flight connections keys value-size full-log watchers latest kills no-thread fill-max'.split(' ')
export const replicatedPeers = ['etcd', 'etcd-api', 'nats', 'zookeeper', 'hashicorp']
export const callRate = rateMetric('opsPerSecond', 'calls/s')

const usualRounds = 5
const usualTurnMs = 2_000
/** Under full load, a new process of Node has nearly reached its full rate after this time. */
const warmUpMsMax = 10_000
const leadInMsMax = 500
/** A write crosses the delay four times, and the rate settles within about eight writes of each caller. */
const leadInDelays = 32

/** `--duration` alone is the time of all rounds together, each of which gets at least a second. */
export function timingOf({ rounds, durationMs }: Settings): { readonly rounds: number; readonly turnMs: number } {
  if (rounds !== undefined || durationMs === undefined)
    return { rounds: rounds ?? usualRounds, turnMs: durationMs ?? usualTurnMs }
  const parts = Math.max(1, Math.min(usualRounds, Math.floor(durationMs / 1_000)))
  return { rounds: parts, turnMs: durationMs / parts }
}

/** One operation at one pace. */
export type LoadShape = Pick<StoreJob, 'operation' | 'pace' | 'connections' | 'watchers'>

export function jobOf(settings: Settings, shape: LoadShape, { timeFactor }: Turn): StoreJob {
  const durationMs = timeFactor * timingOf(settings).turnMs
  const { keys, valueBytes, delayMs } = settings
  return { ...shape, keys, valueBytes, delayMs, durationMs, leadInMs: leadInMsOf(durationMs, delayMs) }
}

function leadInMsOf(durationMs: number, delayMs: number): number {
  return Math.max(Math.min(leadInMsMax, durationMs / 4), leadInDelays * delayMs)
}

/** Each operation is warmed up only once, so of its cases only the one that `isFirst` takes time to prepare. */
export function loadCase(settings: Settings, shape: LoadShape, isFirst = true) {
  const { operation, pace, connections } = shape
  const { keys, valueBytes } = settings
  const { rounds, turnMs } = timingOf(settings)
  const { warmUpMs = Math.min(warmUpMsMax, rounds * turnMs) } = settings
  return {
    title: paceText(pace) + (connections === 1 ? '' : ` on ${countText(connections, 'connection')}`),
    parameters: { operation, ...pace, connections, keys, valueBytes },
    // In an open loop all systems have the same rate, unless they are overloaded.
    metrics: 'inFlight' in pace ? [callRate, ...latencyMetrics] : [...latencyMetrics, callRate],
    processes: 'warm',
    fixture: keyValueFixture(settings),
    rounds,
    turnMs: turnMs + leadInMsOf(turnMs, settings.delayMs),
    prepareMs: isFirst ? warmUpMs : 0,
    async prepare(store, turn, yieldTurn?) {
      const job = jobOf(settings, shape, turn)
      await store.fill(job)
      if (settings.fullLog) await store.fillLog(job)
      await store.warmUp(job, turn.timeFactor * warmUpMs, yieldTurn)
    },
    async measure(store, turn): Promise<Sample> {
      const job = jobOf(settings, shape, turn)
      await store.renewWarmUp(job)
      // The best route depends on the delay, which is off during `prepare`.
      if (turn.round === 0) await store.chooseRoute(job)
      const sample = await store.run(job)
      const diskBytesPerByte = operation === 'put' ? sample.figures['diskBytesPerOp']! / valueBytes : Number.NaN
      return { ...sample, figures: { ...sample.figures, diskBytesPerByte }, timeline: [] }
    }
  } satisfies Case<KeyValueStore>
}

/** All combinations of the paces and connections that the user has asked for, or else of the usual ones. */
export function shapesOf(
  settings: WorkloadSettings,
  usualCallers: readonly number[],
  usualConnections: readonly number[]
): LoadShape[] {
  return (settings.connections ?? usualConnections).flatMap(connections =>
    pacesOf(settings, usualCallers).map(pace => ({ operation: settings.workload, pace, connections }))
  )
}

/** A caller uses one connection. If the user asks for more, the row has one for each caller, and its title says so. */
export function usableShapesOf(
  settings: WorkloadSettings,
  usualCallers: readonly number[],
  usualConnections = [1, 16]
): LoadShape[] {
  const shapes = shapesOf(settings, usualCallers, usualConnections).flatMap(shape => {
    const { pace, connections } = shape
    if ('perSecond' in pace || pace.inFlight >= connections) return shape
    return settings.connections === undefined ? [] : { ...shape, connections: pace.inFlight }
  })
  return shapes.filter((shape, at) => at === shapes.findIndex(other => isDeepStrictEqual(other, shape)))
}

interface LoadDefinition extends Pick<LoadWorkload, 'summary' | 'peers'> {
  readonly operation: Operation
  readonly usualCallers?: readonly number[]
  /** Replaces `--value-size`. */
  readonly valueBytes?: number
  readonly hasBaselines?: boolean
}

export function loadWorkload(definition: LoadDefinition): LoadWorkload {
  const { summary, peers, operation, usualCallers = [1, 16, 64, 256, 1_000] } = definition
  const plan = (settings: WorkloadSettings): Case[] => {
    const { valueBytes = settings.valueBytes } = definition
    const shapes = usableShapesOf(settings, usualCallers)
    const callersMax = Math.max(...(settings.inFlight ?? usualCallers))
    return shapes.map((shape, at): Case<KeyValueStore> => {
      const baselines = definition.hasBaselines ? baselinesOf(settings, shape, callersMax) : []
      return {
        ...loadCase({ ...settings, valueBytes }, shape, at === 0),
        systems: [...settings.systems, ...baselines],
        finish: async ({ nodes }) => (await nodes?.resourceUsage()) ?? {}
      }
    })
  }
  return { summary, peers, operation, options: [...keyValueOptions, 'rate', 'endpoints'], plan }
}

/** The floor is measured beside a single caller, and the ceiling beside the most callers. */
export function baselinesOf(
  { hasBaselines }: Settings,
  { pace, connections }: LoadShape,
  callersMax?: number
): string[] {
  if (!hasBaselines || connections !== 1 || 'perSecond' in pace) return []
  return [...(pace.inFlight === 1 ? ['floor'] : []), ...(pace.inFlight === callersMax ? ['ceiling'] : [])]
}
