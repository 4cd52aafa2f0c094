// Copies keys and leases of a running etcd into the store, and follows its changes until its clients have moved.
import { setTimeout as pass } from 'node:timers/promises'
import { StrettoError } from '../base/errors/errors.ts'
import { cmp } from '../client/client.ts'
import { putValue } from '../client/put-value.ts'
import type { Store } from '../client/store.ts'
import { op } from '../client/txn/operations.ts'
import { grpcCode } from '../etcd/errors.ts'
import { type GrpcClient, GrpcError } from '../etcd/import/grpc-client.ts'
import { etcdLeaseId, storeLeaseId } from '../etcd/node-view.ts'
import {
  type Event,
  eventType,
  type KeyValue,
  leasesResponse,
  nothing,
  rangeRequest,
  rangeResponse,
  statusResponse,
  timeToLiveRequest,
  timeToLiveResponse,
  watchRequest,
  watchResponse
} from '../etcd/wire/messages.ts'
import { type DeferredPut, DeferredPuts } from './deferred-puts.ts'
import { indexRefusalOf } from './index-refusal.ts'

const firstKey = new Uint8Array(1)
const noEnd = new Uint8Array(1)
/** Keys of a page: more of small entries, fewer of large ones. */
const pageKeys = { first: 100, max: 5_000 } as const
const pageBytes = 1_048_576
/** Written in parallel. The client refuses more than 64 MiB of pending writes. */
const parallel = { changes: 5_000, bytes: 4_194_304 } as const
/** How often a lease is compared with that of etcd, as a part of its ttl. */
const checksPerTtl = 4
const checkMs = { min: 500, max: 60_000 } as const
const secondMs = 1_000
/** Pause before a write that the store has refused is repeated. */
const storeRetryMs = 500
/** In seconds. etcd reports only whole seconds, which is too coarse to see the renewal of a shorter lease. */
const shortTtl = 5
/** The answer to a progress request has this id. */
const progressWatchId = -1

interface CopiedLease {
  readonly ttl: number
  /** When etcd said last that the lease would end, by the clock of this process. */
  endsAt: number
  nextCheckAt: number
}

/** One migration from an etcd cluster. */
export class EtcdImporter {
  keys = 0
  /** Changes that came after the first copy. */
  changes = 0
  /** Everything up to this revision of etcd has been copied, once `copy` has ended. */
  revision = 0
  /** The connection to etcd. It may be replaced after a failure, and `follow` then continues where it ended. */
  etcd: GrpcClient
  /** Called when the store does not take a change, which `follow` repeats; once until it takes one again. */
  onStoreOutage: (error: StrettoError) => void = () => {}
  readonly #db: Store<Uint8Array>
  readonly #leases = new Map<bigint, CopiedLease>()
  /** Leases whose copies have ended too early and were granted again: the keys that they had are missing. */
  readonly #incomplete = new Set<bigint>()
  readonly #deferred: DeferredPuts<DeferredPut>
  #isCompleting = false
  #hasStoreOutage = false
  #writing: Promise<unknown> = Promise.resolve()

  constructor(etcd: GrpcClient, db: Store<Uint8Array>) {
    this.etcd = etcd
    this.#db = db
    this.#deferred = new DeferredPuts(db)
  }

  get leases(): number {
    return this.#leases.size
  }

  /** Copies the state at one revision. */
  async copy(signal: AbortSignal): Promise<void> {
    const { leases } = await this.etcd.call('Lease/LeaseLeases', [nothing, leasesResponse], {})
    for (const { id = 0n } of leases) {
      signal.throwIfAborted()
      await this.#copyLease(id)
    }
    this.revision = await this.#lastRevision()
    const renewing = setInterval(() => void this.#renewLeases(), checkMs.min)
    try {
      await this.#copyKeys(signal)
      await this.#writeDeferred()
      await this.#alone(() => this.#completeLeases())
    } finally {
      clearInterval(renewing)
    }
  }

  async #copyKeys(signal: AbortSignal): Promise<void> {
    let limit: number = pageKeys.first
    for (let key: Uint8Array = firstKey; ; ) {
      signal.throwIfAborted()
      const request = { key, rangeEnd: noEnd, limit, revision: this.revision }
      const { kvs, more } = await this.etcd.call('KV/Range', [rangeRequest, rangeResponse], request)
      await this.#write(kvs.map(kv => ({ kv })))
      this.keys += kvs.length
      if (!more) return
      key = Buffer.concat([kvs.at(-1)!.key!, firstKey])
      const bytes = kvs.reduce((sum, kv) => sum + kv.key!.length + kv.value!.length, 1)
      limit = Math.max(1, Math.min(pageKeys.max, Math.ceil((pageBytes * kvs.length) / bytes)))
    }
  }

  async #lastRevision(): Promise<number> {
    const request = { key: firstKey, countOnly: true }
    return (await this.etcd.call('KV/Range', [rangeRequest, rangeResponse], request)).header!.revision!
  }

  /**
   * Copies the changes since the first copy until `stop` is aborted, and then those that etcd has accepted until that
   * moment. Renews leases as their clients renew them at etcd.
   */
  async follow(stop: AbortSignal): Promise<void> {
    const watch = this.etcd.stream('Watch/Watch', [watchRequest, watchResponse])
    watch.send({ create: { key: firstKey, rangeEnd: noEnd, startRevision: this.revision + 1 } })
    let last = Number.POSITIVE_INFINITY
    const finish = async (): Promise<void> => {
      last = await this.#lastRevision()
      if (this.revision >= last) return watch.cancel()
      // In etcd, each revision has an event. If the source is stretto, a step of an index has none.
      const status = await this.etcd.call('Maintenance/Status', [nothing, statusResponse], {}).catch(() => null)
      if (this.revision < last && hasOrderedProgress(status?.version ?? '')) watch.send({ progress: {} })
    }
    const onStop = (): void => void finish().catch(() => watch.cancel())
    const renewing = setInterval(() => void this.#renewLeases(), checkMs.min)
    stop.addEventListener('abort', onStop, { once: true })
    if (stop.aborted) onStop()
    try {
      while (this.revision < last) {
        const { header, watchId, events, canceled, cancelReason } = await watch.next()
        if (canceled) {
          const text = `etcd has ended the watch: ${cancelReason || 'compacted'}`
          throw new StrettoError('UNAVAILABLE', text, { fate: 'not-applied' })
        }
        await this.#alone(async () => {
          await this.#apply(events, stop)
          this.revision =
            events.at(-1)?.kv!.modRevision ?? (watchId === progressWatchId ? header!.revision! : this.revision)
          await this.#completeLeases(stop)
        })
      }
    } catch (error) {
      if (this.revision < last) throw error
    } finally {
      clearInterval(renewing)
      stop.removeEventListener('abort', onStop)
      watch.cancel()
    }
    await this.#alone(() => this.#completeLeases(stop))
  }

  /** Runs one change of the copy after the other. */
  #alone(change: () => Promise<void>): Promise<void> {
    const done = this.#writing.then(change)
    this.#writing = done.catch(() => {})
    return done
  }

  /** Only the last change of each key counts. */
  async #apply(events: readonly Partial<Event>[], stop: AbortSignal): Promise<void> {
    const last = new Map(events.map(event => [Buffer.from(event.kv!.key!).toString('latin1'), event]))
    await this.#write(last.values(), stop)
    await this.#repeat(() => this.#writeDeferred(), stop)
    this.changes += events.length
    this.#hasStoreOutage = false
  }

  /**
   * Retries a change while the store is unavailable, until `stop` is aborted; without `stop`, it tries once. Restarting
   * the watch instead could miss changes that etcd has compacted meanwhile.
   */
  async #repeat(change: () => Promise<void>, stop: AbortSignal | null): Promise<void> {
    for (;;) {
      try {
        return await change()
      } catch (error) {
        if (stop === null || stop.aborted || !(error instanceof StrettoError && error.retryable)) throw error
        if (!this.#hasStoreOutage) this.onStoreOutage(error)
        this.#hasStoreOutage = true
        await pass(storeRetryMs)
      }
    }
  }

  async #write(changes: Iterable<Partial<Event>>, stop: AbortSignal | null = null): Promise<void> {
    let writes: Promise<void>[] = []
    let bytes = 0
    for (const { type, kv } of changes) {
      this.#deferred.discard(kv!.key!)
      writes.push(
        this.#repeat(() => (type === eventType.delete ? this.#delete(kv!.key!) : this.#putOrDefer(kv!)), stop)
      )
      bytes += kv!.key!.length + kv!.value!.length
      if (writes.length < parallel.changes && bytes < parallel.bytes) continue
      await allEnded(writes)
      writes = []
      bytes = 0
    }
    await allEnded(writes)
  }

  /**
   * A client that has moved puts its key here with a new lease, or renews its lease only here. When its lease ends at
   * etcd, the key must stay. The copy of a lease that has ended needs no deletion: it expires.
   */
  async #delete(key: Uint8Array): Promise<void> {
    const entry = op.getRange({ from: key, to: Buffer.concat([key, firstKey]), keysOnly: true })
    const { succeeded, responses } = await this.#db
      .txn()
      .if(cmp(key).lease.eq(0))
      .then(op.delete(key))
      .else(entry)
      .commit()
    if (succeeded) return
    const { leaseId, leaseIdText: lease = leaseId } = responses[0].entries[0]!
    if (await this.#isAlive(etcdLeaseId(lease))) {
      await this.#db.txn().if(cmp(key).lease.eq(lease)).then(op.delete(key)).commit()
    }
  }

  /** Also true if the lease was revoked before its time: its keys must not wait for the end of the copy. */
  async #isAlive(id: bigint): Promise<boolean> {
    const lease = this.#leases.get(id)
    if (lease === undefined) return false
    return performance.now() < lease.endsAt - secondMs || !hasEnded(await this.#timeToLive(id))
  }

  /** The changes of a transaction are copied one by one, so another one may still free the unique values of a put. */
  async #putOrDefer(kv: Partial<KeyValue>): Promise<void> {
    try {
      await this.#put(kv)
    } catch (error) {
      const refusal = indexRefusalOf(error)
      if (refusal === null) throw error
      const { key, value, lease = 0n } = kv
      this.#deferred.add({
        key: key!,
        value: value!,
        lease: lease === 0n ? undefined : storeLeaseId(lease),
        refusal: refusal.text
      })
    }
  }

  /** A copy that lacks a key must not look complete, so a put that is still refused ends the import. */
  async #writeDeferred(): Promise<void> {
    await this.#deferred.write()
    const [first] = this.#deferred.remaining
    if (first !== undefined) throw new StrettoError('BAD_REQUEST', `the copy is incomplete: ${first.refusal}`)
  }

  async #put(kv: Partial<KeyValue>): Promise<void> {
    const { key, value, lease = 0n } = kv
    if (lease !== 0n && !this.#leases.has(lease) && !(await this.#copyLease(lease))) return
    const copied = this.#leases.get(lease)
    try {
      await putValue(this.#db, key!, value!, lease === 0n ? {} : { lease: storeLeaseId(lease) })
    } catch (error) {
      if (!isLeaseNotFound(error)) throw error
      if (this.#leases.get(lease) === copied) this.#leases.delete(lease)
      this.#incomplete.add(lease)
      await this.#put(kv)
    }
  }

  async #completeLeases(stop: AbortSignal | null = null): Promise<void> {
    // A lease whose copy ends once more meanwhile is added again, and follows.
    for (const id of this.#incomplete) {
      this.#incomplete.delete(id)
      try {
        await this.#repeat(() => this.#restoreKeys(id), stop)
      } catch (error) {
        this.#incomplete.add(id)
        throw error
      }
    }
  }

  /** Returns false if the lease has ended: a deletion of its keys follows. */
  async #copyLease(id: bigint): Promise<boolean> {
    const found = await this.#timeToLive(id)
    if (hasEnded(found)) return false
    const { ttl, grantedTtl } = found
    // A client that is alive renews its lease after a third of the ttl. Another lease gets the time that it has left.
    const copied = ttl * 2 > grantedTtl ? grantedTtl : Math.max(1, ttl)
    const known = { ttl: copied, endsAt: 0, nextCheckAt: 0 }
    this.#checked(known, ttl)
    this.#leases.set(id, known)
    try {
      await this.#db.leases.grantAs(storeLeaseId(id), { ttl: copied * secondMs })
    } catch (error) {
      // It comes from an earlier copy.
      if (!(error instanceof StrettoError && error.code === 'CONDITION_FAILED')) throw error
      await this.#db.leases.renew(storeLeaseId(id))
    }
    return true
  }

  #timeToLive(id: bigint, keys = false) {
    return this.etcd.call('Lease/LeaseTimeToLive', [timeToLiveRequest, timeToLiveResponse], { id, keys })
  }

  #checked(lease: CopiedLease, ttl: number): void {
    const now = performance.now()
    const wait = (lease.ttl * secondMs) / checksPerTtl
    lease.endsAt = now + ttl * secondMs
    lease.nextCheckAt = now + Math.min(checkMs.max, Math.max(checkMs.min, wait))
  }

  /** Renews those that have been renewed at etcd since the last look. */
  async #renewLeases(): Promise<void> {
    const due = [...this.#leases].filter(([, { nextCheckAt }]) => nextCheckAt <= performance.now())
    for (const [id, lease] of due) {
      // An earlier call may still be at work, and has come here first.
      if (lease.nextCheckAt > performance.now()) continue
      lease.nextCheckAt = Number.POSITIVE_INFINITY
      try {
        const found = await this.#timeToLive(id)
        const { ttl } = found
        const timeLeft = (lease.endsAt - performance.now()) / secondMs
        if (hasEnded(found)) {
          // The watch reports the deletion of its keys, which needs to know whether the lease was revoked.
          if (timeLeft > 1) this.#checked(lease, timeLeft)
          else this.#leases.delete(id)
          continue
        }
        const isRenewed = lease.ttl <= shortTtl || performance.now() + (ttl - 1) * secondMs > lease.endsAt
        if (isRenewed) await this.#renew(id)
        this.#checked(lease, isRenewed ? ttl : timeLeft)
      } catch (error) {
        // The lease may end soon. A lost connection ends the watch, too, which reports it.
        lease.nextCheckAt = 0
        this.#endExpiredLogin(error)
      }
    }
    if (this.#isCompleting || this.#incomplete.size === 0) return
    this.#isCompleting = true
    // What fails is tried again by the next call.
    await this.#alone(() => this.#completeLeases()).catch((error: unknown) => this.#endExpiredLogin(error))
    this.#isCompleting = false
  }

  /** An open watch needs no valid login, but all other calls do. A new connection logs in again. */
  #endExpiredLogin(error: unknown): void {
    if (error instanceof GrpcError && error.code === grpcCode.unauthenticated)
      this.etcd.close(new GrpcError(grpcCode.unavailable, error.message))
  }

  async #renew(id: bigint): Promise<void> {
    try {
      await this.#db.leases.renew(storeLeaseId(id))
    } catch (error) {
      if (!isLeaseNotFound(error)) throw error
      this.#incomplete.add(id)
    }
  }

  /** The copy of the lease has ended before the lease, with its keys: this process or the store was held up. */
  async #restoreKeys(id: bigint): Promise<void> {
    this.#leases.delete(id)
    if (!(await this.#copyLease(id))) return
    const { keys } = await this.#timeToLive(id, true)
    for (const key of keys) {
      const { kvs } = await this.etcd.call('KV/Range', [rangeRequest, rangeResponse], { key, revision: this.revision })
      for (const kv of kvs) await this.#put(kv)
    }
  }
}

/** Some older releases of etcd answer a progress request before they have sent the events that it covers. */
export function hasOrderedProgress(version: string): boolean {
  return version.localeCompare('3.5.30', 'en', { numeric: true }) >= 0
}

/** Also waits for the others if one fails: a write that ends later could replace a newer value. */
async function allEnded(writes: readonly Promise<void>[]): Promise<void> {
  await Promise.allSettled(writes)
  await Promise.all(writes)
}

function isLeaseNotFound(error: unknown): boolean {
  return error instanceof StrettoError && error.code === 'LEASE_NOT_FOUND'
}

/** In its last second, a lease has a ttl of 0. */
function hasEnded({ ttl, grantedTtl }: { readonly ttl: number; readonly grantedTtl: number }): boolean {
  return ttl < 0 || grantedTtl === 0
}
