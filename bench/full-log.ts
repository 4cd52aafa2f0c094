// Brings a new cluster into the normal state of an old one, whose log is at its limit and is compacted regularly.
import { nodeLimits } from '../lib/node/limits.ts'
import type { LoadProcess } from './load-process.ts'
import type { TestCluster } from './test-cluster.ts'
import type { StoreSize } from './workloads.ts'

const stepMs = 2_000
const inFlightMax = 4_000
const inFlightBytesMax = 4_194_304
const mebibyte = 1_048_576

/** Overwrites random keys until every node has compacted its log once. `progress` counts in MiB. */
export async function fillLog(
  load: LoadProcess,
  cluster: TestCluster,
  store: StoreSize,
  progress: (done: number, total: number, what: string) => void
): Promise<void> {
  const pace = { inFlight: Math.min(inFlightMax, Math.ceil(inFlightBytesMax / store.valueBytes)) }
  for (let seed = 1_000; ; seed++) {
    const statuses = await Promise.all([...cluster.nodes.keys()].map(id => cluster.status(id)))
    const filling = statuses.find(({ compactedRevision }) => compactedRevision === 0)
    if (filling === undefined) return
    const bytes = Math.min(filling.logBytes, nodeLimits.logBytesMax)
    progress(Math.floor(bytes / mebibyte), nodeLimits.logBytesMax / mebibyte, 'filling the log')
    const job = { ...store, workload: 'put', pace, warmUpMs: 0, durationMs: stepMs, seed } as const
    const { result } = await load.ask({ kind: 'run', endpoints: cluster.endpoints, connections: 1, job }, 'result')
    if (result.errors > 0) throw new Error(`the log could not be filled: ${result.firstError}`)
  }
}
