// Ephemeral instances that a scenario starts and disturbs one by one.
import { Client } from '../../../../lib/client/kv-client.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import type { SimBucket } from '../object-store.ts'
import { Fleet, probeMs } from './fleet.ts'
import { firstRelease, type Instance, type Release } from './instance.ts'
import { checkPlatform } from './platform.ts'
import { type PlatformCase, plainCase } from './steps.ts'
import type { Storm, StormEvent } from './storm-events.ts'
import type { Traffic, TrafficSwitch } from './traffic-switches.ts'

const quick = { isEphemeral: true, syncMsMax: 2, delayMsMax: 2 }

/** Runs a storm with these events. @throws Violation */
export function checkStorm(
  events: readonly StormEvent[],
  {
    generations = 0,
    stateMs = 0,
    restoreMs = 0,
    limitsWrites = false,
    leavesAddressDead = false,
    ...more
  }: Partial<PlatformCase & Storm> = {}
): Promise<void> {
  const storm = { generations, stateMs, restoreMs, limitsWrites, leavesAddressDead, events }
  return checkPlatform([plainCase(1, [], { ...quick, instances: 1, ...more, storm })])
}

/** Deploys the recipe for one container in these ways. @throws Violation */
export function checkTraffic(switches: readonly TrafficSwitch[], more: Partial<Traffic> = {}): Promise<void> {
  const recipe = { isEphemeral: true, isIsolated: true, isEmbedded: true, waitsForCopy: true, syncMsMax: 2 }
  const traffic = { pauseMsMax: 1_500, hasBackgroundWork: true, switches, ...more }
  return checkPlatform([plainCase(1, [], { ...recipe, traffic })])
}

/** Runs `play` in virtual time, with a bucket that has no faults by itself. @throws Violation */
export function checkSite<T>(play: (site: Site) => Promise<T>, more: Partial<PlatformCase> = {}): Promise<T> {
  const fleet = new Fleet(plainCase(1, [], { ...quick, ...more }))
  return fleet.complete(play(new Site(fleet)), 86_400_000)
}

export class Site {
  readonly fleet: Fleet
  readonly bucket: SimBucket
  #callers = 100

  constructor(fleet: Fleet) {
    this.fleet = fleet
    this.bucket = Object.assign(fleet.bucket!, { faultChance: 0 })
  }

  /** Resolves when the instance is ready. */
  async start(release: Release = firstRelease): Promise<Instance> {
    const instance = await this.fleet.create(release)
    await this.until(`${instance.node.id} is ready`, () => instance.wasReady)
    return instance
  }

  /** Resolves when the instances have ended, and DNS has forgotten them. */
  async stop(...instances: readonly Instance[]): Promise<void> {
    this.fleet.terminate(instances)
    await this.fleet.awaitTerminated()
    await this.fleet.pass(10_000)
    this.fleet.collect()
  }

  /** Makes calls with a new client of the instance. */
  async call<T>({ address }: Instance, calls: (db: Client) => Promise<T>): Promise<T> {
    const db = new Client(new SimulatedCaller(this.fleet.cluster, ++this.#callers).parts, [`ws://${address}`])
    return calls(db).finally(() => void db.close())
  }

  /** @throws Violation unless the key has a value */
  async expect(instance: Instance, key: string): Promise<void> {
    check((await this.call(instance, db => db.get(key))) !== null, 'ID9', () => `${key} is lost`)
  }

  async until(text: string, isSo: () => boolean, msMax = 90_000): Promise<void> {
    const { cluster, instances } = this.fleet
    for (const since = cluster.world.now; !isSo(); await this.fleet.pass(probeMs)) {
      const reasons = (): string => instances.flatMap(({ readiness }) => readiness.reasons).join('; ')
      check(cluster.world.now - since < msMax, 'IL1', () => `it takes too long until ${text}: ${reasons()}`)
    }
  }
}
