// The workload `grow-age`: restart, join and failover with the same data, after more and more writes.
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../../lib/client/client.ts'
import { nodeLimits } from '../../../lib/node/limits.ts'
import { WrongAnswer } from '../../runner/callers.ts'
import { anonymousBytesOf, cpuUsOf } from '../../runner/host.ts'
import { costMetric, countText, timeMetric } from '../../runner/metric.ts'
import type { Settings, StoreSize } from '../../runner/settings.ts'
import type { Case, Sample, Workload } from '../../runner/workload.ts'
import { numberedKey } from '../../systems/loads/load.ts'
import { StrettoCluster } from '../../systems/stretto-cluster.ts'
import { keyValueOptions } from '../key-value/cases.ts'
import { appendWrites } from './aged-log.ts'
import { usualKeysPerMs } from './dimensions.ts'

const size: StoreSize = { keys: 1_000, valueBytes: 256 }
/** The size of a single write in the log, rounded up so that the last step stays just below the limit. */
const writeBytes = 400
const writesPerKey = [1, 10, 100, Math.floor(nodeLimits.logBytesMax / writeBytes / size.keys)]
/** Work that a start leaves to the background counts up to the first flush. */
const afterReadyMs = nodeLimits.flushAfterMs + 500
/** The founder and so many further nodes survive the failover. */
const joins = 3

export const ageWorkload: Workload = {
  summary: 'Measures restart, join and failover after up to 1 GiB of writes.',
  options: keyValueOptions.filter(option => !['in-flight', 'connections', 'full-log'].includes(option)),
  peers: [],
  plan(settings) {
    const filling = { msPerWrite: 0 }
    return writesPerKey.flatMap(times => casesOf(settings, times * size.keys, filling))
  }
}

/** `filling` has the time that the step before this one has taken for a write. */
function casesOf(
  { builds, rounds = 3, fillMsMax }: Settings,
  writes: number,
  filling: { msPerWrite: number }
): Case<StrettoCluster>[] {
  let isFilled = false
  const caseOf = (event: string): Omit<Case<StrettoCluster>, 'rounds' | 'measure'> => ({
    title: `${event} after ${countText(writes, 'write')}`,
    parameters: { dimension: 'age', at: writes, event },
    metrics: [
      timeMetric('readyMs', 'ready after'),
      costMetric('cpuMs', 'CPU time'),
      costMetric('memoryMiB', 'memory', 'MiB')
    ],
    processes: 'new',
    fixture: {
      name: `age ${writes}`,
      starterOf: system => (testbed, zones) => StrettoCluster.start(testbed, zones, builds[system]!, 1)
    },
    turnMs: afterReadyMs + 1_000,
    obstacle() {
      const fillMs = writes * filling.msPerWrite
      return isFilled || fillMs <= fillMsMax ? null : `filling would take ${Math.round(fillMs / 1_000)} s`
    }
  })
  return [
    {
      ...caseOf('restart'),
      rounds,
      prepareMs: afterReadyMs + writes / usualKeysPerMs,
      async prepare(nodes) {
        filling.msPerWrite = (await age(nodes, writes)) / writes
        isFilled = true
      },
      measure: async nodes => await costOfStart(nodes, await nodes.restart(0)),
      finish: async nodes => ({ logMiB: (await nodes.resourceUsage())['logMiB']! })
    },
    { ...caseOf('join'), rounds: joins, measure: async nodes => await costOfStart(nodes, await nodes.join()) },
    { ...caseOf('failover'), metrics: [timeMetric('pauseMs', 'pause')], rounds: 1, measure: failOver }
  ]
}

/** Returns the milliseconds for writing and applying, without those that any start takes. */
async function age(nodes: StrettoCluster, writes: number): Promise<number> {
  const readyMs = await nodes.restart(0)
  await nodes.kill(0)
  const begunAt = performance.now()
  await appendWrites(nodes.directoryOf(0), size, writes)
  await nodes.startNode(0)
  const fillMs = performance.now() - begunAt - readyMs
  await sleep(afterReadyMs)
  return Math.max(0, fillMs)
}

async function costOfStart(nodes: StrettoCluster, readyMs: number): Promise<Sample> {
  await sleep(afterReadyMs)
  const pid = nodes.pids.at(-1)!
  return { figures: { readyMs, cpuMs: cpuUsOf([pid]) / 1_000, memoryMiB: anonymousBytesOf(pid) / 1_048_576 } }
}

async function failOver(nodes: StrettoCluster): Promise<Sample> {
  const db = connect(nodes.endpoints, { timeout: '60s' })
  try {
    await db.put(numberedKey(0), 'before')
    const leader = await nodes.findLeader()
    const begunAt = performance.now()
    await nodes.kill(leader)
    await db.put(numberedKey(0), 'after')
    const pauseMs = performance.now() - begunAt
    if ((await db.count({ prefix: '' })) !== size.keys) throw new WrongAnswer('the nodes that have joined lack keys')
    return { figures: { pauseMs } }
  } finally {
    await db.close()
  }
}
