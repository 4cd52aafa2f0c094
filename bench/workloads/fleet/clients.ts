// One client of the workload `fleet`, for stretto and for etcd.
import { once } from 'node:events'
import type * as Etcd from 'etcd3'
import { findClient, loadBuiltEntry, loadPackage } from '../../systems/packages.ts'

export const ttlMs = 10_000
const key = 'config'

/** Resolves to true if the lease is still held, or once the watch has delivered a change. */
export type Check = () => Promise<boolean>

export interface FleetClient {
  watch(): Promise<Check>
  lease(): Promise<Check>
  /** Changes the watched key. */
  put(): Promise<unknown>
}

export async function connectStretto(build: string, endpoints: readonly string[]): Promise<FleetClient> {
  // In the final check, all clients call at once. The calls of etcd3 have no timeout at all.
  const db = loadBuiltEntry(build, './client').connect(endpoints, { timeout: '1m' })
  await db.ready()
  return {
    async watch() {
      const watch = db.watch({ key })
      await watch.ready()
      return async () => (await watch[Symbol.asyncIterator]().next()).done !== true
    },
    async lease() {
      const { id, lost } = await db.lease({ ttl: ttlMs })
      return async () => !lost.aborted && (await db.leases.ttl(id)) !== null
    },
    put: () => db.put(key, 'changed')
  }
}

export function connectEtcd(endpoint: string): FleetClient {
  const { Etcd3 } = loadPackage(findClient('etcd3')) as typeof Etcd
  // By default, all clients of a process would share one connection. With this option each service of a client has its
  // own, so a client uses only one service until the final check.
  const client = new Etcd3({ hosts: endpoint, grpcOptions: { 'grpc.use_local_subchannel_pool': 1 } })
  return {
    async watch() {
      const changed = once(await client.watch().key(key).create(), 'put')
      return () => changed.then(() => true)
    },
    async lease() {
      const lease = client.lease(ttlMs / 1_000)
      const id = await lease.grant()
      return async () => !lease.revoked() && Number((await client.leaseClient.leaseTimeToLive({ ID: id })).TTL) > 0
    },
    put: () => client.put(key).value('changed').exec()
  }
}
