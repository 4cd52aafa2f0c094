// The cluster of one case: its records, its client, its faults, and what must hold at the end.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { unguarded } from '../../../lib/base/process/guard.ts'
import { Client } from '../../../lib/client/kv-client.ts'
import type { LeaseInfo } from '../../../lib/client/lock/leases.ts'
import { StoreClient } from '../../../lib/embedded/store.ts'
import { MemoryNet } from '../../../lib/network/memory-net.ts'
import { clientPartsOf, linksInMemory, type OwnNode } from '../../../lib/server/clients/own-node-net.ts'
import { ProcessRun } from '../../../lib/sim/world/scheduler.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'
import { upTo } from '../contention/crowd.ts'

export const prefix = 'records/'
/** It is longer than `freedMsMax`, so that no expiry hides a lease that was forgotten. */
export const ttl = 90_000
/** Tells the leases of `db.lease` from those of locks. */
export const plainLeaseTtl = 2 * ttl
const freedMsMax = 20_000
const settledMsMax = 60_000
const timeout = 2_000
/** A deadline is noticed up to 50 ms late, and a range also waits for the pages that were asked for before it. */
const latenessMsMax = 150
/** A range reads this far ahead of its loop. */
const rangeAheadBytes = 1_310_720

/** The errors that each fault can cause. */
const codesOf = {
  // Flow control refuses a queued call as OVERLOADED if the first answers after an outage took longer than it has left.
  outage: ['TIMED_OUT', 'OVERLOADED', 'UNAVAILABLE'],
  reset: [],
  compaction: ['COMPACTED'],
  close: ['STOPPED', 'LOCK_LOST']
} as const
type Fault = keyof typeof codesOf

export const arbitrarySetting = fc.noBias(
  fc.record({
    seed: fc.nat(),
    // The last two exceed the 1,000 records of a page, and the credit of a watch and of a range.
    size: fc.oneof(
      fc.record({ count: fc.nat(20), bytes: fc.nat(30_000) }),
      fc.record({ count: fc.integer({ min: 1_001, max: 1_100 }), bytes: fc.nat(400) }),
      fc.record({ count: fc.integer({ min: 25, max: 30 }), bytes: fc.constant(60_000) })
    ),
    // A node serves 64 ranges of a client at a time.
    crowd: fc.option(
      fc.record({
        kind: fc.constantFrom('range', 'range', 'range', 'index range', 'watch', 'live query'),
        size: fc.integer({ min: 65, max: 90 })
      }),
      { freq: 2 }
    ),
    // Owners cause them in this order, from inside their loops and listeners.
    faults: fc.array(fc.constantFrom<Fault>('outage', 'outage', 'reset', 'compaction', 'close'), { maxLength: 3 }),
    outageMs: fc.nat(4 * timeout),
    hasSurvivor: fc.boolean()
  })
)
type Setting = typeof arbitrarySetting extends fc.Arbitrary<infer T> ? T : never

export class World {
  readonly db: Client
  /** Its calls outlast each outage. */
  readonly other: Client
  /** The keys of the records that never change, in order. */
  readonly keys: readonly string[]
  readonly #sim: SimClients
  readonly #setting: Setting
  readonly #isEmbedded: boolean
  readonly #faults: Fault[] = []
  readonly #pending = new Map<Promise<unknown>, string>()
  readonly #failures: string[] = []

  private constructor(sim: SimClients, setting: Setting, isEmbedded: boolean) {
    const { endpoints } = sim.cluster
    this.#sim = sim
    this.#setting = setting
    this.#isEmbedded = isEmbedded
    this.db = isEmbedded ? this.#embed() : new Client(this.#partsOf('application'), endpoints, { timeout })
    this.other = new Client(this.#partsOf('other'), endpoints, { timeout: settledMsMax })
    this.keys = upTo(setting.size.count).map(at => `${10_000 + at}`)
  }

  static async start(setting: Setting, isEmbedded: boolean): Promise<World> {
    const sim = await new SimClients(setting.seed).awaitBootstrap()
    const world = new World(sim, setting, isEmbedded)
    const records = world.other.sub(prefix, 'json')
    const text = 'x'.repeat(setting.size.bytes)
    await sim.end(Promise.all(world.keys.map((key, rank) => records.put(key, { rank, text }))))
    return world
  }

  #partsOf(host: string) {
    const { world, memoryNetwork } = this.#sim.cluster
    const env = world.env(new ProcessRun(host), world.random(host))
    return { env, net: new MemoryNet(memoryNetwork, env, host) }
  }

  /** Returns the client of `startStore` for the first node. */
  #embed(): Client {
    const { nodes, endpoints } = this.#sim.cluster
    const { env, net } = this.#partsOf('application')
    const node: OwnNode = {
      guard: unguarded,
      endReason: null,
      otherAddresses: [],
      accept: link => nodes[0]!.clientService!.accept(link),
      dialNet: () => net
    }
    const options = { advertise: nodes[0]!.parts.address, dnsCluster: null }
    const [parts] = clientPartsOf(linksInMemory(node, 'own', env), options, env)
    return new StoreClient<string>({ ...parts, origin: {} }, endpoints, { timeout })
  }

  get isClosed(): boolean {
    return this.#faults.includes('close')
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => this.#sim.cluster.world.after(ms, null, resolve))
  }

  /** The case fails unless this promise resolves. */
  track(name: string, promise: Promise<unknown>): void {
    this.#pending.set(promise, name)
    void promise
      .catch((error: Error) => this.#failures.push(`${name}: ${error.stack}`))
      .then(() => this.#pending.delete(promise))
  }

  /** Whether one of the faults so far can have caused this error. */
  explains(error: unknown, kind?: string): boolean {
    if (!(error instanceof StrettoError)) return false
    if (error.code === 'UNAVAILABLE' && this.#faults.includes('compaction') && this.#needsHistory(kind)) return true
    return this.#faults.some(fault => codesOf[fault].some(code => code === error.code))
  }

  /** The cases in which the manual says that a loop continues from the history. */
  #needsHistory(kind: string | undefined): boolean {
    const { size } = this.#setting
    // The other handles can take the client's places for ranges, or the memory that a node keeps for its readers.
    const isParked = size.count * size.bytes > rangeAheadBytes
    return kind === 'index range' || (kind === 'range' && (isParked || this.#faults.includes('reset')))
  }

  async causeFault(): Promise<void> {
    const { cluster } = this.#sim
    const fault = this.#setting.faults[this.#faults.length]
    if (fault === undefined || (fault === 'close' && this.isClosed)) return
    this.#faults.push(fault)
    if (fault === 'outage') this.track(fault, this.#outage())
    else if (fault === 'reset') for (const { id } of cluster.nodes) cluster.memoryNetwork.reset('application', id)
    else if (fault === 'close') await this.#close()
    else await this.other.cluster.compact((await this.other.put(`${prefix}compacted`, '{}')).revision)
  }

  /** Calls of several requests that are pending at `close` still finish, and a second `close` does no harm. */
  async #close(): Promise<void> {
    const { db } = this
    const calls = [db.update('updated', () => 'value'), db.touch('updated'), db.page({ prefix, limit: 2 })]
    const check = (error: StrettoError): void => assert.ok(error.code !== 'STOPPED' && this.explains(error), error)
    for (const call of calls) this.track('a call before close', call.catch(check))
    await Promise.all([db.close(), db.close()])
  }

  /** An embedded node lives as long as its client, so it only loses its peers. */
  async #outage(): Promise<void> {
    const { outageMs, hasSurvivor } = this.#setting
    const survivors = Number(this.#isEmbedded || hasSurvivor)
    const nodes = this.#sim.cluster.nodes.slice(survivors).filter(node => node.processRun !== null)
    for (const node of nodes) node.crash('killed')
    this.track(
      'calls without a quorum',
      this.sleep(outageMs / 4).then(() => this.#checkTimeouts(outageMs / 4))
    )
    this.track('a stale poll', this.#pollUntil(this.#sim.now + outageMs))
    await this.sleep(outageMs)
    for (const node of nodes) node.start()
  }

  async #checkTimeouts(ms: number): Promise<void> {
    const { db } = this
    const options = { timeout: Math.ceil(ms) + 1 }
    const calls: readonly (() => Promise<unknown>)[] = [
      () => db.get('key', options),
      () => db.count({ prefix, ...options }),
      () => db.page({ prefix, limit: 2, ...options }),
      () => db.range({ prefix, ...options }).toArray(),
      () => db.transact(tx => tx.range({ prefix }), options)
    ]
    const calledAt = this.#sim.now
    const check = async (at: number): Promise<void> => {
      const call = calls[at % calls.length]!
      await call().catch(error => assert.ok(this.explains(error), error))
      const lateMs = this.#sim.now - calledAt - options.timeout
      assert.ok(lateMs <= latenessMsMax, `${String(call)} has ended ${lateMs} ms after its timeout`)
    }
    await Promise.all(upTo(16 * calls.length).map(check))
  }

  async #pollUntil(time: number): Promise<void> {
    while (this.#sim.now < time) {
      const entries = this.db.range({ prefix, consistency: 'stale' }).toArray()
      await entries.catch(error => assert.ok(this.explains(error), error))
      await this.sleep(timeout / 10)
    }
  }

  async checkAllSettled(): Promise<void> {
    await this.#sim.rest(0)
    await this.#sim.cluster.runAsync(settledMsMax, () => this.#pending.size === 0)
    assert.deepEqual([...this.#failures, ...Array.from(this.#pending.values(), name => `${name} never ends`)], [])
  }

  async checkNothingLeft(): Promise<void> {
    const sim = this.#sim
    const deadline = sim.now + freedMsMax
    while (sim.now < deadline && (await sim.end(this.#leftovers())).length > 0) await sim.rest(1_000)
    assert.deepEqual(await sim.end(this.#leftovers()), [])
    await sim.cluster.checkAccountsSettled()
    this.track('close', this.db.close())
    await this.checkAllSettled()
  }

  /** Records and jobs are data, which stays. A key with a lease is reported as that lease. */
  async #leftovers(): Promise<string[]> {
    const { requests } = this.db.internals.session.context
    const left = this.isClosed ? [] : Array.from(requests.open, request => request.constructor.name)
    const entries = await this.other.range({ to: prefix, keysOnly: true }).toArray()
    const keysOf = (id: number): string[] => entries.filter(({ leaseId }) => leaseId === id).map(({ key }) => key)
    for await (const lease of this.other.leases.list()) {
      if (!this.#mayExpire(lease)) left.push(`a lease of ${lease.ttl} ms with [${keysOf(lease.id).join()}]`)
    }
    return [...left, ...keysOf(0).filter(key => !key.startsWith('\0jobqueue\0'))]
  }

  /** `close` lets plain leases expire. During an outage, it cannot free the others either. */
  #mayExpire(lease: LeaseInfo): boolean {
    return this.isClosed && (lease.ttl === plainLeaseTtl || this.#faults.includes('outage'))
  }
}
