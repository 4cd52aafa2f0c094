// Runs the shop of the workloads `pages` and `busy`: three instances of a web application, each with a node or with a
// connection to one Redis server.
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { rootDirectory } from '../../../bin/launcher.ts'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { countText } from '../../runner/metric.ts'
import { RemoteObject } from '../../runner/remote-object.ts'
import type { Case, Sample, Starter, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { type Deployment, storeStarter } from '../../systems/deployment.ts'
import { keyValueOptions } from '../key-value/cases.ts'
import { usualPauseMs, type VisitPlan } from './visitors.ts'

export interface InstanceState {
  readonly port: number
  readonly isLeader: boolean
  readonly term: number
  readonly rssBytes: number
}

/** What `instance.mjs` serves. */
interface ShopInstance {
  /** Only serves requests from now on. */
  rest(): InstanceState
  /** Stays 90 % busy until the next call. */
  render(): void
  block(ms: number): void
}

export type Shop = Deployment<ShopInstance>

export function restAll({ instances }: Shop): Promise<InstanceState[]> {
  return Promise.all(instances.map(instance => instance.call('rest')))
}

/** Each round has a new shop, in which `measure` runs several phases of `--duration`. */
export function shopWorkload(
  summary: string,
  metrics: Case['metrics'],
  measure: (shop: Shop, plan: VisitPlan) => Promise<Sample>
): Workload {
  const plan = (settings: WorkloadSettings): Case<Shop>[] => {
    const { durationMs = 4_000, rounds = 3, inFlight = [20] } = settings
    return inFlight.map(visitors => ({
      title: countText(visitors, 'visitor'),
      parameters: { inFlight: visitors, connections: 1 },
      metrics,
      processes: 'warm',
      fixture: { name: 'shop', starterOf: system => shopStarter(system, settings) },
      rounds,
      startsEachRound: true,
      turnMs: 4 * durationMs,
      async measure(shop) {
        const ports = (await restAll(shop)).map(({ port }) => port)
        return await measure(shop, { page: 'change', ports, visitors, pauseMs: usualPauseMs, durationMs })
      }
    }))
  }
  return { summary, options: keyValueOptions, peers: ['redis'], plan }
}

function shopStarter(system: string, settings: WorkloadSettings): Starter<Shop> {
  // The program needs Express, which the package does not install.
  const program = fileURLToPath(new URL('bench/workloads/shop/instance.mjs', rootDirectory))
  if (!existsSync(program)) throw new UsageError('the workloads pages and busy run only in a clone of the repository')
  const start = storeStarter(system, settings)
  return async (testbed, zones) => {
    const store = await start(testbed, zones)
    const instances = store.settings.map(
      each => new RemoteObject<ShopInstance>(testbed.fork(program, [JSON.stringify(each)]))
    )
    const shop = {
      description: store.description,
      instances,
      pids: [...store.serverPids, ...instances.map(({ pid }) => pid)]
    }
    await restAll(shop)
    return shop
  }
}
