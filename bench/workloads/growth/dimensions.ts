// How the cost of a call grows with the nodes, the size of values, the keys or the connections.
import { statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { formatSize } from '../../../lib/base/text/size-text.ts'
import { costMetric, countText, timeMetric } from '../../runner/metric.ts'
import { pacesOf, paceText } from '../../runner/pace.ts'
import type { StoreSize } from '../../runner/settings.ts'
import type { Case, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { zoneCount } from '../../runner/zones.ts'
import { type KeyValueStore, keyValueFixture } from '../../systems/key-value-store.ts'
import { jobOf, keyValueOptions, loadCase } from '../key-value/cases.ts'

interface Step extends StoreSize {
  readonly nodes: number
  readonly inFlight: number
  readonly connections: number
}

interface Dimension {
  readonly steps: readonly number[]
  titleOf(at: number): string
  /** How the step differs from the usual load. */
  stepOf(at: number): Partial<Step>
  /** The work of one call, in any unit. */
  workOf(at: number, operation: string): number
}

const valueBytesInAll = 256 * 1_048_576

export const dimensions = {
  nodes: {
    steps: [1, 3, 5, 7],
    titleOf: at => countText(at, 'node'),
    stepOf: nodes => ({ nodes }),
    // Every node stores a write, and a majority confirms a read.
    workOf: (at, operation) => (operation === 'put' ? at : 1 + Math.floor(at / 2))
  },
  values: {
    steps: [16, 256, 4_096, 65_536, 1_048_576],
    titleOf: at => `${formatSize(at)} in each value`,
    stepOf: at => ({ keys: Math.min(10_000, valueBytesInAll / at), valueBytes: at, inFlight: 16 }),
    workOf: at => at
  },
  keys: {
    steps: [10_000, 100_000, 1_000_000, 10_000_000],
    titleOf: at => countText(at, 'key'),
    stepOf: keys => ({ keys }),
    workOf: at => Math.log2(at)
  },
  connections: {
    steps: [1, 10, 100, 1_000, 2_000],
    titleOf: at => countText(at, 'connection'),
    stepOf: connections => ({ connections, inFlight: 2_000 }),
    workOf: () => 1
  }
} satisfies Record<string, Dimension>

export type DimensionName = keyof typeof dimensions

export const resourceMetrics = [
  costMetric('memoryMiB', 'memory', 'MiB'),
  costMetric('stateMiB', 'state on disk', 'MiB')
]
/** The rate at which keys are expected to be stored. */
export const usualKeysPerMs = 20

export function growthWorkload(dimension: DimensionName): Workload {
  const { steps, titleOf } = dimensions[dimension]
  return {
    summary: `Measures puts and gets, from ${titleOf(steps[0]!)} to ${titleOf(steps.at(-1)!)}.`,
    options: [...keyValueOptions.filter(option => option !== 'connections'), 'rate'],
    peers: dimension === 'nodes' ? [] : ['etcd', 'etcd-api', 'redis'],
    plan(settings) {
      const filling = { perSecond: Number.POSITIVE_INFINITY }
      return steps.flatMap(at => casesOf(settings, dimension, at, filling))
    }
  }
}

/** `filling` has the rate at which the step before this one has stored its keys. */
function casesOf(
  settings: WorkloadSettings,
  dimension: DimensionName,
  at: number,
  filling: { perSecond: number }
): Case[] {
  const { titleOf, stepOf } = dimensions[dimension]
  const step = {
    nodes: zoneCount,
    keys: settings.keys,
    valueBytes: settings.valueBytes,
    inFlight: 256,
    connections: 1,
    ...stepOf(at)
  }
  const sized = { ...settings, keys: step.keys, valueBytes: step.valueBytes }
  const shapes = ['put', 'get', ...(dimension === 'keys' ? ['mixed'] : [])].flatMap(operation =>
    pacesOf(settings, [step.inFlight]).map(pace => ({ operation, pace, connections: step.connections }))
  )
  const fillRates = new Map<KeyValueStore, number>()
  return shapes.map((shape, index): Case<KeyValueStore> => {
    const base = loadCase(sized, shape)
    return {
      ...base,
      title: `${shape.operation}, ${titleOf(at)}, ${paceText(shape.pace)}`,
      parameters: { ...base.parameters, dimension, at },
      metrics: [
        ...base.metrics,
        costMetric('serverCpuUsPerOp', 'CPU time of the servers', 'µs'),
        ...resourceMetrics,
        timeMetric('restartMs', 'restart')
      ],
      fixture: keyValueFixture(sized, `${dimension} ${at}`, step.nodes),
      prepareMs: base.prepareMs + (index === 0 ? Math.min(settings.fillMsMax, step.keys / usualKeysPerMs) : 0),
      obstacle: () =>
        dimension === 'keys' && fillRates.size === 0 ? obstacleOf(step, filling.perSecond, settings) : null,
      async prepare(store, turn) {
        if (index === 0) fillRates.set(store, await store.fill(jobOf(sized, shape, turn)))
        filling.perSecond = Math.min(...fillRates.values())
        await base.prepare(store, turn)
      },
      async finish(store) {
        const { nodes } = store
        if (nodes === null || index < shapes.length - 1) return {}
        return {
          fillPerSecond: fillRates.get(store)!,
          ...(await nodes.resourceUsage()),
          restartMs: await nodes.restart(step.nodes - 1)
        }
      }
    }
  })
}

/** The disk space of a key without its value, and how often it is stored during a compaction. */
const keyBytes = 100
const copies = 3

function obstacleOf(
  { nodes, keys, valueBytes }: Step,
  perSecond: number,
  { fillMsMax, systems }: WorkloadSettings
): string | null {
  if ((1_000 * keys) / perSecond > fillMsMax) return `filling would take ${Math.round(keys / perSecond)} s`
  const bytes = systems.length * nodes * copies * keys * (valueBytes + keyBytes)
  const { bavail, bsize } = statfsSync(tmpdir())
  return bytes > (bavail * bsize) / 2
    ? `${formatSize(bytes)} may be needed on disk, more than half of what is free`
    : null
}
