// The systems of the key-value workloads: servers, and a load generator that calls them from a zone of its own.
import { assert } from '../../lib/base/assert.ts'
import type { Settings, StoreSize } from '../runner/settings.ts'
import type { Fixture, Sample, Starter, System } from '../runner/workload.ts'
import { zoneCount } from '../runner/zones.ts'
import { baselineDescriptions, isBaseline, startBaseline } from './baselines/baselines.ts'
import type { Load, LoadJob } from './loads/load.ts'
import { createNativeLoad } from './loads/native-load.ts'
import { startRedisLoad } from './loads/redis-load.ts'
import { startStrettoLoad } from './loads/stretto-load.ts'
import { findClient } from './packages.ts'
import { peerStarter } from './peer-cluster.ts'
import { keyValuePeers } from './peers.ts'
import type { Servers } from './servers.ts'
import { StrettoCluster } from './stretto-cluster.ts'

/** A job without the parts that the store adds. */
export type StoreJob = Omit<LoadJob, 'pids' | 'seed'>

/** A single caller and many callers use different code, so both have half of a warm-up. */
const warmUpCallers = [64, 1]
const warmedKeysMax = 1_000_000
/** A warm-up is renewed for this share of the time since its end. */
const renewalShare = 1 / 10
const logFillBytesInFlight = 4_194_304

export class KeyValueStore implements System {
  readonly description: string
  readonly #load: Load
  readonly #servers: Servers | Pick<Servers, 'pids'> | null
  /** How long each operation has been warmed up. */
  readonly #warmUpMs = new Map<string, number>()
  /** Null once the last warm-up has been renewed. */
  #warmedAt: number | null = null
  #turns = 0

  constructor(description: string, load: Load, servers: Servers | Pick<Servers, 'pids'> | null) {
    this.description = description
    this.#load = load
    this.#servers = servers
  }

  get servers(): Servers {
    assert(this.#servers !== null && 'kill' in this.#servers, 'the benchmark controls the servers')
    return this.#servers
  }

  /** Null unless the servers are nodes of stretto that the benchmark has started. */
  get nodes(): StrettoCluster | null {
    return this.#servers instanceof StrettoCluster ? this.#servers : null
  }

  get pids(): readonly number[] {
    return this.#runningPids()
  }

  /** Returns how many keys a second were stored. */
  async fill({ operation, keys, valueBytes }: StoreJob): Promise<number> {
    const begunAt = performance.now()
    await this.#load.fill(operation, { keys, valueBytes })
    return (1_000 * keys) / (performance.now() - begunAt)
  }

  /** Overwrites keys until every node has compacted its log once, as those of an old cluster have. */
  async fillLog({ keys, valueBytes }: StoreSize): Promise<void> {
    const pace = { inFlight: Math.min(4_000, Math.ceil(logFillBytesInFlight / valueBytes)) }
    const job = { operation: 'put', keys, valueBytes, pace, connections: 1, leadInMs: 0, durationMs: 2_000 }
    while ((await this.nodes?.statuses())?.some(({ compactedRevision }) => compactedRevision === 0)) {
      const [error] = (await this.run(job)).errorTexts!
      if (error !== undefined) throw new Error(`its log could not be filled: ${error}`)
    }
  }

  /** Runs the operation for this long, unless these processes have done so before. */
  async warmUp(job: StoreJob, totalMs: number, yieldTurn?: () => Promise<void>): Promise<void> {
    if (this.#warmUpMs.has(warmUpKeyOf(job))) return
    // Random gets would take minutes to reach most keys of a large store.
    if (job.operation === 'get') await this.#load.warmCache?.({ ...job, keys: Math.min(job.keys, warmedKeysMax) })
    const durationMs = totalMs / warmUpCallers.length
    for (const inFlight of warmUpCallers) {
      await yieldTurn?.()
      await this.run({ ...job, pace: { inFlight }, leadInMs: 0, durationMs })
    }
    this.#warmUpMs.set(warmUpKeyOf(job), totalMs)
    this.#warmedAt = performance.now()
  }

  /** A system waits while the later ones are filled, and can lose its page cache meanwhile. */
  async renewWarmUp(job: StoreJob): Promise<void> {
    if (this.#warmedAt === null) return
    const durationMs = Math.floor(renewalShare * (performance.now() - this.#warmedAt))
    this.#warmedAt = null
    if (durationMs >= job.durationMs) await this.run({ ...job, leadInMs: 0, durationMs })
  }

  async chooseRoute(job: StoreJob): Promise<void> {
    await this.#load.chooseRoute?.({ ...job, pids: [], seed: 0 })
  }

  /** Call it after a server has been restarted. */
  forgetWarmUp(): void {
    this.#warmUpMs.clear()
  }

  async run(job: StoreJob, onBegin?: () => void): Promise<Sample> {
    const sample = await this.#load.run({ ...job, pids: this.#runningPids(), seed: ++this.#turns }, onBegin)
    // A turn that has lost a server does not count, unless losing one is its purpose.
    if (job.operation !== 'failover') this.#runningPids()
    return { ...sample, figures: { ...sample.figures, warmUpMs: this.#warmUpMs.get(warmUpKeyOf(job)) ?? Number.NaN } }
  }

  /** @throws if a server has ended */
  #runningPids(): readonly number[] {
    return this.#servers?.pids ?? []
  }
}

/** Watchers get new processes when their connections change. */
function warmUpKeyOf({ operation, watchers, connections }: StoreJob): string {
  return watchers === undefined ? operation : `${operation} ${connections}`
}

/** Cases that must not meet the data of others give their fixture another name. */
export function keyValueFixture(settings: Settings, name = 'key-value', nodes = zoneCount): Fixture<KeyValueStore> {
  const { builds, running } = settings
  const starterOf = (system: string): Starter<KeyValueStore> => {
    if (isBaseline(system))
      return async testbed =>
        new KeyValueStore(baselineDescriptions[system], await startBaseline(testbed, system), null)
    const root = builds[system]
    if (root === undefined) return peerStoreStarter(system)
    if (running !== null) {
      const description = `the cluster at ${running.endpoints.join(', ')}`
      return async testbed => new KeyValueStore(description, await startStrettoLoad(testbed, running), null)
    }
    return async (testbed, zones) => {
      const cluster = await StrettoCluster.start(testbed, zones, root, nodes)
      const target = { endpoints: cluster.endpoints, prefix: '', ...('control' in builds && { build: root }) }
      const description = `${cluster.description}, with synced writes and linearizable reads`
      return new KeyValueStore(description, await startStrettoLoad(testbed, target), cluster)
    }
  }
  return { name, starterOf }
}

function peerStoreStarter(name: string): Starter<KeyValueStore> {
  const start = peerStarter(name)
  const isNative = keyValuePeers[name]!.findLoad?.() !== undefined
  if (!isNative) findClient('ioredis')
  return async (testbed, zones) => {
    const cluster = await start(testbed, zones)
    if (isNative) await cluster.findLeader()
    const load = isNative ? createNativeLoad(cluster) : startRedisLoad(testbed, cluster.endpoints[0]!)
    return new KeyValueStore(cluster.description, load, cluster)
  }
}
