// Configures a cluster of stretto. It has no servers, because each instance embeds a node.
import { existsSync, realpathSync } from 'node:fs'
import { UsageError } from '../../../lib/base/usage-error.ts'
import type * as Collections from '../../../lib/collection/collection.ts'
import type * as Embedded from '../../../lib/embedded/embed.ts'
import { type Build, findBuild, loadPackage } from '../packages.ts'
import { zoneCount } from '../zones.ts'
import type { StoreStarter } from './store.ts'

export interface StrettoSettings {
  readonly kind: 'stretto'
  readonly build: Build
  readonly options: Embedded.StoreOptions
}

/** @throws UsageError if the directory has no build */
export function strettoStarter(directory: string, thread: boolean): StoreStarter<StrettoSettings> {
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

/** Starts the node of an instance. Its collections must come from the same build, so this returns their factory too. */
export async function embedStore({ build, options }: StrettoSettings) {
  const { startStore } = loadPackage(build.node) as typeof Embedded
  const { createCollection } = loadPackage(build.collection) as typeof Collections
  const store = await startStore(options)
  await store.ready({ timeout: '60s' })
  return { store, createCollection }
}
