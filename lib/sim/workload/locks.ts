// Clients that compete for a lock in the built-in workload. Checks mutual exclusion, rising tokens and fenced writes.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Client } from '../../client/kv-client.ts'
import { holdersMsMax } from '../../client/lock/acquisition.ts'
import type { Lock } from '../../client/lock/lock.ts'
import { check } from '../oracle/violation.ts'
import { CallerGroup, connectCaller } from './caller-group.ts'
import { type CallTracker, type SimulatedCaller, type WorkloadParts } from './workload.ts'

export const contendersMax = 2
const ttlMsLeast = 1_000
const ttlMsMax = 2_500
const waitMsMax = 2_000
const restMsMax = 600
/** The key that all lock holders write. */
const guarded = 'guarded'

/** The part of the built-in workload that competes for a lock. */
export class KvLocks {
  readonly group: CallerGroup<Client>
  readonly #parts: WorkloadParts
  readonly #calls: CallTracker
  /** The last acquired lock, as far as clients know. */
  #last: Lock | null = null

  constructor(parts: WorkloadParts, calls: CallTracker, count: number) {
    this.#parts = parts
    this.#calls = calls
    const round = (caller: SimulatedCaller, db: Client): Promise<void> => this.#contend(caller, db)
    this.group = new CallerGroup(parts, calls, { first: 750, count, restMsMax, connect: connectCaller, round })
  }

  async #contend(caller: SimulatedCaller, db: Client): Promise<void> {
    const { process, random } = caller
    const ttl = ttlMsLeast + random.below(ttlMsMax - ttlMsLeast)
    const wait = random.below(waitMsMax)
    // A lease that is granted late is first renewed, for up to its ttl. Then the wait begins, and its error names
    // the holder.
    const lockMsMax = caller.timeoutMs + ttl + waitMsMax + holdersMsMax
    const lock = await this.#calls.make(process, 'acquire a lock', () => db.lock('lock', { ttl, wait }), lockMsMax)
    this.#checkExclusive(lock)
    for (let left = random.below(4); left > 0 && !this.group.stopped; left--) {
      await this.#write(caller, db, lock)
      await caller.sleep(1 + random.below(restMsMax))
    }
    await this.#calls.make(process, 'release a lock', () => lock.release({ timeout: caller.timeoutMs }))
    // Another client may hold the lock by now: the cluster must reject this late write.
    if (random.below(2) === 0) await this.#write(caller, db, lock)
  }

  /** Writes with fencing, and checks the response. The oracle checks the execution. */
  async #write({ process }: SimulatedCaller, db: Client, lock: Lock): Promise<void> {
    const text = `write under ${lock.fencingToken}`
    try {
      await this.#calls.make(process, text, () => db.put(guarded, text, { fencing: lock }))
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      if (error.code !== 'FENCED' || this.#clockRanFast) return
      check(lock.signal.aborted, 'IF2', () => `${text} is refused, and its client still counts as the holder`)
    }
  }

  /** Checks mutual exclusion, except after a fast clock, which breaks the guarantees of leases. */
  #checkExclusive(lock: Lock): void {
    const before = this.#last
    if (lock.signal.aborted || this.#clockRanFast) return
    this.#last = lock
    if (before === null) return
    const { fencingToken: token } = before
    check(
      before.signal.aborted,
      'IF2',
      () => `${lock.fencingToken} gets the lock while ${token} still counts as the holder`
    )
    check(lock.fencingToken > token, 'IF2', () => `${lock.fencingToken} gets the lock after ${token}`)
  }

  get #clockRanFast(): boolean {
    return this.#parts.cluster.clockRanFast
  }
}
