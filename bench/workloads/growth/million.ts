// The workload `million`: the calls of `mixed` over a million keys, and the memory, disk and restart of their nodes.
import { timeMetric } from '../../runner/metric.ts'
import type { Case, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { type KeyValueStore, keyValueFixture } from '../../systems/key-value-store.ts'
import { mixedWorkload } from '../key-value/calls.ts'
import { callRate, jobOf, keyValueOptions, type LoadShape, loadCase, shapesOf } from '../key-value/cases.ts'
import { resourceMetrics, usualKeysPerMs } from './dimensions.ts'

const keys = 1_000_000

export const millionWorkload: Workload = {
  summary: 'Runs mixed over a million keys, and measures memory, disk and restarts.',
  options: [...keyValueOptions, 'rate'],
  peers: mixedWorkload.peers,
  plan: settings => shapesOf({ ...settings, workload: 'mixed' }, [64], [1]).map(shape => caseOf(settings, shape))
}

function caseOf(settings: WorkloadSettings, shape: LoadShape): Case<KeyValueStore> {
  const [small, large] = [loadCase(settings, shape), loadCase({ ...settings, keys }, shape)]
  const earlier = new Map<KeyValueStore, { readonly smallRate: number; readonly fillPerSecond: number }>()
  return {
    ...large,
    metrics: [...large.metrics, ...resourceMetrics, timeMetric('restartWorstMs', 'slowest restart')],
    fixture: keyValueFixture(settings, `million, ${large.title}`),
    prepareMs: large.prepareMs + keys / usualKeysPerMs,
    async prepare(store, turn) {
      await small.prepare(store, turn)
      const smallRate = (await small.measure(store, turn)).figures[callRate.name]!
      earlier.set(store, { smallRate, fillPerSecond: await store.fill(jobOf({ ...settings, keys }, shape, turn)) })
    },
    async measure(store, turn) {
      const { smallRate, fillPerSecond } = earlier.get(store)!
      const sample = await large.measure(store, turn)
      const shareOfSmallStore = sample.figures[callRate.name]! / smallRate
      return { ...sample, figures: { ...sample.figures, keys, fillPerSecond, shareOfSmallStore } }
    },
    async finish({ nodes }) {
      if (nodes === null) return {}
      const usage = await nodes.resourceUsage()
      let restartWorstMs = 0
      for (const index of nodes.endpoints.keys()) restartWorstMs = Math.max(restartWorstMs, await nodes.restart(index))
      return { ...usage, restartWorstMs }
    }
  }
}
