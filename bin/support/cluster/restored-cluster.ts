// Lets `stretto cluster` run the directories that `snapshot restore` has made.
//
// It adopts them only if they are all members of one cluster, have the ids and addresses that it would have given them,
// and have never run. Nodes of `stretto start` may depend on options that this command does not know.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { Inspection } from '../../../lib/offline/inspect.ts'
import { hasState, nodesOf, shapeFile, writeShape } from './cluster-shape.ts'

/** Writes the missing cluster.json of a restored cluster, and leaves any other directory alone. @throws UsageError */
export async function adoptRestoredCluster(dataDir: string): Promise<void> {
  const first = existsSync(shapeFile(dataDir)) ? null : await inspectRestored(dataDir, 'n1')
  if (first === null) return
  const addresses = new Map(first.members.map(({ id, address }) => [id, address]))
  const shape = { nodes: addresses.size, basePort: Number(addresses.get('n1')?.split(':').at(-1)) }
  const nodes = [...nodesOf(shape)]
  const list = nodes.map(node => node.join('=')).join(',')
  for (const [id, address] of nodes) {
    const restored = id === 'n1' ? first : await inspectRestored(dataDir, id)
    if (restored?.clusterId === first.clusterId && addresses.get(id) === address) continue
    const remedy = `restore each node from the same backup, with its own --id and with --cluster ${list}`
    throw new UsageError(`${join(dataDir, id)} is not restored as a member of this local cluster: ${remedy}`)
  }
  writeShape(dataDir, shape)
}

/** Returns null unless the directory is as a restore leaves it: opened only once, with a state but an empty log. */
async function inspectRestored(dataDir: string, id: string): Promise<Inspection | null> {
  if (!hasState(dataDir, id)) return null
  const { inspectDirectory } = await import('../../../lib/offline/inspect.ts')
  const found = await inspectDirectory(join(dataDir, id)).catch(() => null)
  return found?.id === id && found.boot === 1 && found.log?.blocks === 0 ? found : null
}
