// Configures a cluster of stretto that has no servers, because each instance of an application embeds a node.
import type { StoreOptions } from '../../lib/embedded/embed.ts'
import type { Starter } from '../runner/workload.ts'
import { loopbackAddress, zoneCount } from '../runner/zones.ts'
import { describeBuild, loadBuiltEntry } from './packages.ts'
import type { StartedStore } from './started-store.ts'

export interface EmbeddedSettings {
  readonly kind: 'stretto'
  /** The directory of the build. */
  readonly root: string
  readonly options: StoreOptions
}

export function embeddedStarter(root: string, thread: boolean): Starter<StartedStore<EmbeddedSettings>> {
  return async (testbed, zones) => {
    const ports = await zones.newPorts(zoneCount)
    const cluster = Object.fromEntries(ports.map(({ remote }, zone) => [`n${zone}`, loopbackAddress(remote)]))
    const common = { cluster, thread, ballast: '0' }
    return {
      description: `${describeBuild(root)}, embedded in three instances, each node in ${thread ? 'its own' : 'the main'} thread`,
      serverPids: [],
      settings: ports.map(({ local }, zone) => ({
        kind: 'stretto',
        root,
        options: { id: `n${zone}`, listen: loopbackAddress(local), dataDir: testbed.newDirectory(), ...common }
      }))
    }
  }
}

/** Starts the node of an instance. Its collections must come from the same build, so this returns their factory too. */
export async function embedStore({ root, options }: EmbeddedSettings) {
  const store = await loadBuiltEntry(root, './node').startStore(options)
  await store.ready({ timeout: '60s' })
  return { store, createCollection: loadBuiltEntry(root, './collection').createCollection }
}
