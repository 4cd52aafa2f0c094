// Starts three members of etcd. Each instance calls the member in its own zone.
import { etcdCommand, findProgram } from '../../peers/kinds.ts'
import { findClient } from '../packages.ts'
import { zoneCount } from '../zones.ts'
import type { StoreStarter } from './store.ts'

export interface EtcdSettings {
  readonly kind: 'etcd'
  readonly port: number
}

const healthMsMax = 2_000

/** @throws UsageError if etcd or its client is not installed */
export function etcdStarter(): StoreStarter<EtcdSettings> {
  const file = findProgram('etcd', 'install etcd 3.4 or later, and add it to PATH')
  findClient('etcd3')
  return async (testbed, zones) => {
    const [version] = (await testbed.run({ file, args: ['--version'] })).split('\n')
    const ports = await zones.newPorts(2 * zoneCount)
    const members = ports.slice(0, zoneCount).map(({ local, remote }, zone) => ({
      client: ports[zoneCount + zone]!.local,
      peer: local,
      advertisedPeer: remote
    }))
    const started = members.map(({ client }, zone) =>
      testbed.startServer(etcdCommand(zone, members, testbed.newDirectory()), () => isHealthy(client))
    )
    return {
      description: `${version}, with three members, through etcd3`,
      serverPids: await Promise.all(started),
      instances: members.map(({ client }) => ({ kind: 'etcd', port: client }))
    }
  }
}

async function isHealthy(port: number): Promise<boolean> {
  const response = await fetch(`http://127.0.0.1:${port}/health`, { signal: AbortSignal.timeout(healthMsMax) })
  await response.body?.cancel()
  return response.ok
}
