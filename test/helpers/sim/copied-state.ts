// Begins a new simulated cluster with the state of an old one, as `stretto snapshot restore` and `stretto recover` do.
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { fillMember } from '../../../lib/offline/new-cluster.ts'
import { piecesOf } from '../../../lib/offline/replay-log.ts'
import type { SimNode, SimNodeParts } from '../../../lib/sim/node/sim-node.ts'
import type { ClusterOrigin } from '../../../lib/state/cluster-origin.ts'
import type { SnapshotSource } from '../../../lib/storage/snapshot.ts'
import { stateDiskOf } from './backups/backed-up-node.ts'

interface CopiedState {
  readonly pieces: readonly Uint8Array[]
  readonly origin: ClusterOrigin
}

export async function copyState({ runtime }: SimNode): Promise<CopiedState> {
  const { replicatedMachine, node, metadataStore } = runtime!
  const source = (await toPromise<SnapshotSource | null>(done => replicatedMachine.snapshot(done, node.applied)))!
  const pieces: Uint8Array[] = []
  for await (const piece of piecesOf(source)) pieces.push(piece)
  source.close()
  const cluster = metadataStore.metadata.clusterId!
  return { pieces, origin: { cluster, index: source.last.index, replaces: [cluster] } }
}

/** Ends the node and empties its disk. Its next start finds the copied state. */
export function beginWith(node: SimNode, { pieces, origin }: CopiedState): void {
  async function* snapshot(): AsyncGenerator<Uint8Array> {
    yield* pieces
  }
  const backup: SimNodeParts['backup'] = (_, env) => ({
    ephemeral: null,
    runParts: disk => ({
      beginLog: async (cluster, level) =>
        (await fillMember(stateDiskOf(disk, env), level, cluster, { snapshot: snapshot(), origin })).tail
    }),
    halt: () => {},
    stop: async () => null
  })
  node.crash('killed')
  node.disk.wipe()
  node.parts = { ...node.parts, backup }
}
