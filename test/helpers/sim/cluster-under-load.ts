// Simulated nodes under load, with custom limits, for tests of snapshots and lost states.

import type { Test } from 'tap'
import { Client } from '../../../lib/client/kv-client.ts'
import type { NodeLimits } from '../../../lib/node/limits.ts'
import type { Status } from '../../../lib/raft/interface.ts'
import { SimCluster } from '../../../lib/sim/cluster.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { callKinds, KvWorkload } from '../../../lib/sim/workload/kv.ts'
import { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'

export interface LoadedCluster {
  readonly cluster: SimCluster
  readonly workload: KvWorkload
  readonly warnings: Map<string, string[]>
  /** A follower; in a cluster of one node, the leader. */
  readonly follower: SimNode
}

/** Limits of nodes that compact their logs very early. */
export const earlyCompaction: Partial<NodeLimits> = { logBytesMax: 4096 }

/** Nodes under load, which flush five times a second. */
export async function underLoad(seed: number, limits: Partial<NodeLimits> = {}, nodes = 3): Promise<LoadedCluster> {
  const said = new Map<string, string[]>()
  const spectator = { warn: ({ id }: SimNode, line: string) => void said.set(id, [...(said.get(id) ?? []), line]) }
  const cluster = new SimCluster({ seed, nodes, machine: keyValueMachines, observer: spectator })
  for (const node of cluster.nodes) Object.assign(node.limits, { flushAfterMs: 200, ...limits })
  await cluster.runAsync(5000, () => cluster.leader !== null)
  // No client compacts history: each test decides what is compacted, and when.
  const kinds = callKinds.filter(kind => kind !== 'compact')
  const workload = new KvWorkload({ cluster, clients: 3, listener: null }, { kinds })
  workload.start()
  await cluster.runAsync(1000)
  const follower = cluster.nodes.find(node => node !== cluster.leader) ?? cluster.nodes[0]!
  return { cluster, workload, warnings: said, follower }
}

export function hasConverged({ cluster }: LoadedCluster): boolean {
  const { leader } = cluster
  if (leader === null) return false
  const { last, commit } = leader.node!.raft.status
  return (
    cluster.nodes.every(({ node }) => node !== null && isWhole(node.raft.status) && node.applied === last.index) &&
    commit === last.index
  )
}

function isWhole({ awaitsSnapshot, logIntact }: Status): boolean {
  return logIntact && !awaitsSnapshot
}

export async function comesToRest(t: Test, harness: LoadedCluster): Promise<void> {
  harness.workload.stop()
  t.ok(await harness.cluster.runAsync(30_000, () => hasConverged(harness)), 'all come to the same end')
  const looking = harness.workload.readFinalState()
  let over = false
  void looking.then(() => (over = true))
  await harness.cluster.runAsync(10_000, () => over)
  harness.workload.check()
}

/** Writes `keys` keys of `bytes` bytes with one more client. */
export async function fill(cluster: SimCluster, keys: number, bytes: number): Promise<void> {
  const caller = new SimulatedCaller(cluster, 9)
  const store = new Client(caller.parts, caller.endpoints)
  let over = false
  const value = 'x'.repeat(bytes)
  const writes = Array.from({ length: keys }, (_, at) => store.put(`filled ${at}`, value))
  void Promise.all(writes)
    .then(() => store.close())
    .finally(() => (over = true))
  await cluster.runAsync(60_000, () => over)
  await Promise.all(writes)
}
