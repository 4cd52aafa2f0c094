// The workload `watch`: callers write one key, which many watchers observe.
import { countText, rateMetric, timeMetric } from '../../runner/metric.ts'
import { paceText } from '../../runner/pace.ts'
import type { Case, WorkloadSettings } from '../../runner/workload.ts'
import type { KeyValueStore } from '../../systems/key-value-store.ts'
import type { LoadWorkload } from '../../systems/loads/load.ts'
import { stampedValue, watchedKey } from '../../systems/loads/watchers.ts'
import { checkedPut, numberedEntry } from './calls.ts'
import { baselinesOf, keyValueOptions, type LoadShape, loadCase, shapesOf } from './cases.ts'

const deliveryRate = rateMetric('opsPerSecond', 'changes/s', 'delivered')
const writeRate = rateMetric('writesPerSecond', 'puts/s')
const medianDelay = timeMetric('deliveryP50Ms', 'median delay')
/** At its highest rate a system is saturated, and its delay only measures the length of the turn. */
const equalRateShare = 0.8

export const watchWorkload: LoadWorkload = {
  summary: 'Delivers the changes of one key to many watchers.',
  options: [...keyValueOptions, 'rate', 'endpoints'],
  peers: ['etcd', 'etcd-api', 'nats'],
  operation: {
    entryOf: numberedEntry,
    createCall({ valueBytes }) {
      const put = checkedPut()
      return db => put(db, watchedKey, stampedValue(valueBytes))
    }
  },
  plan: settings =>
    shapesOf(settings, [1], [16]).flatMap(shape =>
      casesOf(settings, { ...shape, watchers: { count: settings.watchers, latest: settings.latest } })
    )
}

/**
 * Writers in a closed loop write more to a faster system, whose watchers then have more to receive. So the delays are
 * compared in a further case, at a rate that all systems have reached.
 */
function casesOf(settings: WorkloadSettings, shape: LoadShape): Case<KeyValueStore>[] {
  const { watchers, systems } = settings
  const { pace, connections } = shape
  const base = loadCase(settings, shape)
  const audience = `${countText(watchers, 'watcher')} on ${countText(connections, 'connection')}`
  const delayMetrics = [medianDelay, timeMetric('deliveryP99Ms', 'p99'), writeRate] as const
  let lowestRate = Number.POSITIVE_INFINITY
  const first: Case<KeyValueStore> = {
    ...base,
    title: `${paceText(pace, 'writer')}, ${audience}`,
    metrics: 'inFlight' in pace ? [deliveryRate, writeRate, medianDelay] : delayMetrics,
    systems: [...systems, ...(watchers === 1 ? baselinesOf(settings, shape) : [])],
    async measure(store, turn) {
      const sample = await base.measure(store, turn)
      lowestRate = Math.min(lowestRate, sample.figures[writeRate.name] ?? lowestRate)
      return sample
    },
    finish: async () => ({ watchers })
  }
  if ('perSecond' in pace || systems.length === 1) return [first]
  const equalRate = (): number => Math.max(1, Math.round(equalRateShare * lowestRate))
  const second: Case<KeyValueStore> = {
    ...loadCase(settings, shape, false),
    title: `the same rate of puts for all systems, ${audience}`,
    parameters: { operation: shape.operation, connections },
    metrics: delayMetrics,
    measure: (store, turn) => loadCase(settings, { ...shape, pace: { perSecond: equalRate() } }).measure(store, turn),
    finish: async () => ({ watchers, offeredPerSecond: equalRate() })
  }
  return [first, second]
}
