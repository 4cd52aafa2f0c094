// Lease holders of the built-in workload. Checks that no lease ends before its holder expects it.
import type { Client } from '../../client/kv-client.ts'
import type { Lease } from '../../client/lock/lease.ts'
import type { LeaseId } from '../../protocol/kv/fields.ts'
import type { OracleLeases } from '../oracle/leases.ts'
import { check, Violation } from '../oracle/violation.ts'
import { CallerGroup, connectCaller } from './caller-group.ts'
import { type CallTracker, type SimulatedCaller, type WorkloadParts } from './workload.ts'

export const holdersMax = 2
const ttlMsLeast = 1_000
const ttlMsMax = 3_000
const heldMsMax = 4_000
const restMsMax = 400
/** Leases that no client renews end within this time after the recovery of the cluster. */
const endedMsMax = ttlMsMax + 7_000

/** The part of the built-in workload that holds leases. */
export class KvLeases {
  readonly group: CallerGroup<Client>
  readonly #parts: WorkloadParts
  readonly #calls: CallTracker
  readonly #oracle: OracleLeases
  /** Leases that a client relies on. */
  readonly #held = new Map<LeaseId, Lease>()
  /** The guaranteed end of each lease, in virtual time. */
  readonly #promised = new Map<LeaseId, number>()

  constructor(parts: WorkloadParts, calls: CallTracker, store: OracleLeases, count: number) {
    this.#parts = parts
    this.#calls = calls
    this.#oracle = store
    const round = (caller: SimulatedCaller, db: Client): Promise<void> =>
      caller.random.below(3) === 0 ? this.#putForAWhile(caller, db) : this.#hold(caller, db)
    this.group = new CallerGroup(parts, calls, { first: 700, count, restMsMax, connect: connectCaller, round })
    store.onExpiry = id => this.#ended(id)
  }

  /** Waits until all leases have ended: the cluster has recovered, and no client renews them. */
  async awaitExpiry(caller: SimulatedCaller): Promise<void> {
    const { world } = this.#parts.cluster
    const begun = world.now
    while (this.#oracle.ids.length > 0) {
      check(world.now - begun < endedMsMax, 'IF1', () => `lease ${this.#oracle.ids[0]} outlives its ttl`)
      await caller.sleep(100)
    }
  }

  /** Puts a key with a ttl, whose lease no client renews. */
  async #putForAWhile(caller: SimulatedCaller, db: Client): Promise<void> {
    const { world } = this.#parts.cluster
    const ttl = ttlMsLeast + caller.random.below(ttlMsMax - ttlMsLeast)
    const asked = world.now
    const { leaseId } = await this.#calls.make(caller.process, 'put with a ttl', () =>
      db.put(`t${caller.process}`, 'x', { ttl })
    )
    if (leaseId !== undefined) this.#promise(leaseId, asked + ttl)
  }

  /** Holds a lease with some keys for a while, and then revokes it or stops renewing it. */
  async #hold(caller: SimulatedCaller, db: Client): Promise<void> {
    const { random } = caller
    const ttl = ttlMsLeast + random.below(ttlMsMax - ttlMsLeast)
    const lease = await this.#calls.make(caller.process, 'grant a lease', () => db.lease({ ttl }))
    this.#checkHeld(lease)
    this.#held.set(lease.id, lease)
    const until = this.#parts.cluster.world.now + random.below(heldMsMax)
    for (let at = 0; at < 3 && !lease.lost.aborted; at++) {
      await this.#calls.make(caller.process, 'put with a lease', () =>
        db.put(`l${caller.process}.${at}`, 'x', { lease })
      )
    }
    while (this.#parts.cluster.world.now < until && !this.group.stopped && !lease.lost.aborted) await caller.sleep(50)
    await this.#calls.make(caller.process, 'revoke a lease', () => lease.revoke({ timeout: caller.timeoutMs }))
  }

  #promise(id: number, until: number): void {
    const { world } = this.#parts.cluster
    this.#promised.set(id, until)
    if (this.#clockRanFast) return
    if (this.#oracle.expired.has(id)) check(world.now >= until, 'IF1', () => `lease ${id} has ended before its ttl`)
  }

  /** Checks a new lease that may have ended before its holder received the response. */
  #checkHeld(lease: Lease): void {
    const gone = this.#oracle.expired.has(lease.id) && !lease.lost.aborted && !this.#clockRanFast
    check(!gone, 'IF1', () => `lease ${lease.id} has ended, and its holder was not notified`)
  }

  /** A fast clock breaks the guarantees of leases, which are not checked after it. A slow one only extends leases. */
  get #clockRanFast(): boolean {
    return this.#parts.cluster.clockRanFast
  }

  /** A lease has expired on the first node. */
  #ended(id: LeaseId): void {
    const { cluster } = this.#parts
    if (this.#clockRanFast) return
    const lease = this.#held.get(id)
    const until = this.#promised.get(id) ?? 0
    if (lease !== undefined && !lease.lost.aborted) {
      cluster.fail(new Violation('IF1', `lease ${id} ends before its holder is notified`))
    }
    if (cluster.world.now < until) cluster.fail(new Violation('IF1', `lease ${id} ends before its ttl`))
  }
}
