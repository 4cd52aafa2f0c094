// The workload `restart`: each round kills all nodes, and takes the time from their start to the first answered write.
import { connect } from '../../../lib/client/client.ts'
import { WrongAnswer } from '../../runner/callers.ts'
import { timeMetric } from '../../runner/metric.ts'
import type { Case, Workload } from '../../runner/workload.ts'
import type { KeyValueStore } from '../../systems/key-value-store.ts'
import type { StrettoCluster } from '../../systems/stretto-cluster.ts'
import { keyValueOptions, loadCase } from './cases.ts'

export const restartWorkload: Workload = {
  summary: 'Kills all nodes, and measures the time from their start to the first write.',
  options: keyValueOptions,
  peers: [],
  plan(settings): Case<KeyValueStore>[] {
    const kills = settings.kills ?? settings.rounds ?? 5
    const shape = { operation: 'put', pace: { inFlight: 1 }, connections: 1 }
    return [
      {
        ...loadCase({ ...settings, warmUpMs: 0 }, shape),
        title: 'all nodes',
        metrics: [timeMetric('pauseMs', 'first write after')],
        processes: 'new',
        rounds: kills,
        turnMs: 3_000,
        async measure(store) {
          const pauseMs = await restartAll(store.nodes!)
          store.forgetWarmUp()
          return { figures: { pauseMs, opsPerSecond: 1_000 / pauseMs, kills } }
        }
      }
    ]
  }
}

async function restartAll(nodes: StrettoCluster): Promise<number> {
  const increment = async (): Promise<{ readonly value: number; readonly at: number }> => {
    const db = connect(nodes.endpoints, { timeout: '60s' })
    try {
      return { value: (await db.increment('restarts')).value, at: performance.now() }
    } finally {
      await db.close()
    }
  }
  const before = await increment()
  const all = [...nodes.endpoints.keys()]
  for (const index of all) await nodes.kill(index)
  const begunAt = performance.now()
  const [after] = await Promise.all([increment(), ...all.map(index => nodes.startNode(index))])
  if (after.value !== before.value + 1) throw new WrongAnswer('the last write before the restart is lost')
  return after.at - begunAt
}
