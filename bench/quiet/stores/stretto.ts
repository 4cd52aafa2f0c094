// Configures a cluster of stretto for the workload `quiet`. It has no servers, because each instance embeds a node.
import { existsSync, realpathSync } from 'node:fs'
import { UsageError } from '../../../lib/base/usage-error.ts'
import { findBuild } from '../applications/packages.ts'
import { zoneCount } from '../zones.ts'
import type { StoreStarter } from './store.ts'

/** @throws UsageError if the directory has no build */
export function strettoStarter(directory: string, thread: boolean): StoreStarter {
  if (!existsSync(directory)) throw new UsageError(`the directory '${directory}' does not exist`)
  const root = realpathSync(directory)
  const build = findBuild(root)
  return async (testbed, zones) => {
    const ports = await zones.newPorts(zoneCount)
    const cluster = Object.fromEntries(ports.map(({ remote }, zone) => [`n${zone}`, `127.0.0.1:${remote}`]))
    return {
      description: `the build in ${root}, with each node in ${thread ? 'its own thread' : 'the thread of its application'}`,
      serverPids: [],
      instances: ports.map(({ local }, zone) => ({
        kind: 'stretto',
        build,
        options: { id: `n${zone}`, listen: `127.0.0.1:${local}`, dataDir: testbed.newDirectory(), cluster, thread }
      }))
    }
  }
}
