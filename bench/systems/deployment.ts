// The systems of the workloads that run an application: one instance and one member of the store in each zone.
import type { Methods, RemoteObject } from '../runner/remote-object.ts'
import type { Fixture, Starter, System, WorkloadSettings } from '../runner/workload.ts'
import { zoneCount } from '../runner/zones.ts'
import { type EmbeddedSettings, embeddedStarter } from './embedded.ts'
import { findClient, requireCurrentBuild } from './packages.ts'
import { peerStarter } from './peer-cluster.ts'
import { type PostgresSettings, postgresStarter } from './postgres.ts'
import type { StartedStore } from './started-store.ts'

export type InstanceSettings =
  | EmbeddedSettings
  | PostgresSettings
  | { readonly kind: 'etcd' | 'redis'; readonly port: number }

export interface Deployment<Instance extends Methods<Instance>> extends System {
  readonly instances: readonly RemoteObject<Instance>[]
  /** The servers and the instances. */
  readonly pids: readonly number[]
}

interface Opens {
  open(settings: InstanceSettings): Promise<void>
}

/** `schema` creates the tables of PostgreSQL. With `prepares`, the peer `postgres` uses prepared statements too. */
export interface PostgresOptions {
  readonly schema?: string
  readonly prepares?: boolean
}

/** The processes of the instances serve what the workload's `createInstance` returns. */
export function deploymentFixture<Instance extends Opens & Methods<Instance>>(
  settings: WorkloadSettings,
  options: PostgresOptions = {}
): Fixture<Deployment<Instance>> {
  const starterOf = (system: string): Starter<Deployment<Instance>> => {
    const start = storeStarter(system, settings, options)
    return async (testbed, zones) => {
      const store = await start(testbed, zones)
      const instances = store.settings.map(() => testbed.serve<Instance>(settings.workload))
      await Promise.all(
        instances.map((each, zone) => (each as RemoteObject<Opens>).call('open', store.settings[zone]!))
      )
      return {
        description: store.description,
        instances,
        pids: [...store.serverPids, ...instances.map(({ pid }) => pid)]
      }
    }
  }
  return { name: settings.workload, starterOf }
}

/** @throws UsageError if the store or its client is not installed */
export function storeStarter(
  system: string,
  { workload, builds, thread }: WorkloadSettings,
  { schema = '', prepares = false }: PostgresOptions = {}
): Starter<StartedStore<InstanceSettings>> {
  if (system.startsWith('postgres'))
    return postgresStarter(schema, { prepares: prepares || system === 'postgres-prepared' })
  if (system === 'etcd' || system === 'redis') return keyValueStarter(system)
  requireCurrentBuild(`the workload ${workload}`)
  return embeddedStarter(builds[system]!, thread)
}

/** An instance calls the member of etcd in its own zone. The only server of Redis is in the first zone. */
function keyValueStarter(kind: 'etcd' | 'redis'): Starter<StartedStore<InstanceSettings>> {
  const start = peerStarter(kind)
  findClient(kind === 'etcd' ? 'etcd3' : 'ioredis')
  return async (testbed, zones) => {
    const { ports, pids, release, description } = await start(testbed, zones)
    const portOf = (zone: number): number => ports[zone]?.client.local ?? ports[0]!.client.remote
    return {
      description: kind === 'etcd' ? `${release}, with three members and the client etcd3` : description,
      serverPids: pids,
      settings: Array.from({ length: zoneCount }, (_, zone) => ({ kind, port: portOf(zone) }))
    }
  }
}
