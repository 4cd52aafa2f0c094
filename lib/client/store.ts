// The key-value interface, for the whole store or one namespace of it.
//
// A `Store` is a thin, stateless view: a `Namespace`, which prefixes keys and encodes values, on top of the client's
// `SessionClient`, which sends and retries. Each method validates its arguments and queues a request. All namespaces of
// a client therefore share its connections and its order of writes.
//
// The reads are in `store-reader.ts` and the writes in `store-writer.ts`. This file adds transactions, leases and
// coordination. Nodes know nothing of `transact`, locks, semaphores or elections: the client builds them from
// conditional transactions, leases and watches.

import { quote } from '../base/message-text.ts'
import { keyBytesMax } from '../protocol/kv/fields.ts'
import type { Codec, Key, Namespace } from './encoding.ts'
import { Election } from './lock/election.ts'
import { type TouchOptions, touch } from './lock/expiring.ts'
import { type Holder, type LockKind, readHolders } from './lock/holder.ts'
import { type Lease, letExpireSoon } from './lock/lease.ts'
import type { AcquireOptions } from './lock/lease-guard.ts'
import type { GrantOptions, Leases } from './lock/leases.ts'
import { acquireLock, type Lock, type LockContext } from './lock/lock.ts'
import { Semaphore } from './lock/semaphore.ts'
import {
  type CallOptions,
  checkFunction,
  knownOptions,
  type ReadOptions,
  rejectUnknownOptions,
  type TransactOptions
} from './options.ts'
import { reservedPrefix } from './reserved-keys.ts'
import type { Resolution } from './results.ts'
import { codecFor, type StandardSchema } from './schema.ts'
import type { SessionClient } from './session-client.ts'
import { StoreWriter } from './store-writer.ts'
import type { CounterKeyFor } from './txn/number-commands.ts'
import { runOptimisticTxn, Transaction } from './txn/optimistic-txn.ts'
import type { TransactionAttempt } from './txn/transaction-attempt.ts'
import { Txn } from './txn/txn.ts'
import { resolvedDecoder } from './write/result-decoders.ts'

/** Room for the name of a lease in a queue, and for the bound after it. */
const leaseNameMax = 20

/**
 * The keys of the store, or those under a prefix. Calls reject with the reason of their signal, or with a
 * `StrettoError`, whose `fate` says whether a write may have been applied.
 *
 * @typeParam V - The type of the values that reads return.
 * @typeParam In - The type that writes accept. It differs from `V` only with a schema.
 * @typeParam CounterKey - `never` if the values cannot be numbers, which rules out counters.
 */
export class Store<V = string, In = V, CounterKey extends Key = Key> extends StoreWriter<V, In, CounterKey> {
  /**
   * Restarts the time to live of a key, or sets a new one with `ttl`. Resolves with false if the key does not exist.
   *
   * @example
   * await db.touch('session/7', { ttl: '30m' })
   */
  touch(key: Key, options: TouchOptions = {}): Promise<boolean> {
    return this.sessionClient.attempt(() => {
      const values = new Store<Uint8Array>(this.sessionClient, this.storeNamespace.raw())
      return touch(values, this.sessionClient, this.leases, key, options)
    })
  }

  /**
   * Grants a lease, and renews it until it is revoked or the client closes.
   * When a lease ends, the cluster deletes its keys.
   *
   * @param options - `ttl` is how long the lease outlives its last renewal.
   * @example
   * await using lease = await db.lease({ ttl: 10_000 })
   * @example
   * // The key disappears when this process stops or crashes.
   * const lease = await db.lease({ ttl: '10s' })
   * await db.put('services/api/1', '10.0.0.7:8080', { lease })
   */
  lease(options: GrantOptions): Promise<Lease> {
    return this.sessionClient.leases.grant(options)
  }

  /** Lists, reads, renews and revokes leases, also those of other clients. */
  get leases(): Leases {
    return this.sessionClient.leases
  }

  /**
   * Builds an atomic transaction: comparisons, and the operations to run if they hold or fail.
   *
   * @example
   * await db.txn().if(cmp('a').absent()).then(op.put('a', '1')).else(op.get('a')).commit()
   */
  txn(): Txn<V, [], [], In> {
    return new Txn<V, [], [], In>(this.sessionClient, this.storeNamespace)
  }

  /**
   * Runs `body` as an optimistic transaction and returns its result. The writes are stored only if nothing that `body`
   * read has changed; otherwise `body` runs again, until the deadline. If `body` throws, nothing is written and the
   * call rejects. Other namespaces take part through `tx.in(namespace)`.
   *
   * @param body - Reads and writes through `tx`. It may run several times, so it should have no other side effects.
   * @example
   * await db.transact(async tx => tx.put('b', (await tx.get('a'))?.value ?? ''))
   * @example
   * await db.transact(async tx => {
   *   const [from, to] = await tx.getMany(['accounts/ada', 'accounts/bob'])
   *   if (Number(from?.value ?? 0) < 10) throw new Error('insufficient funds')
   *   tx.put('accounts/ada', String(Number(from?.value) - 10))
   *   tx.put('accounts/bob', String(Number(to?.value ?? 0) + 10))
   * })
   */
  transact<T>(body: (tx: Transaction<V, In>) => Promise<T> | T, options: TransactOptions = {}): Promise<T> {
    return this.sessionClient.attempt(() => runOptimisticTxn(this.sessionClient, this.storeNamespace, body, options))
  }

  /**
   * What queues need, which are in a module of their own. `raw` has the same keys with their values as bytes.
   * @internal
   */
  get internals(): { readonly session: SessionClient; readonly namespace: Namespace; readonly raw: Store<Uint8Array> } {
    const { sessionClient: session, storeNamespace: namespace } = this
    return { session, namespace, raw: new Store<Uint8Array>(session, namespace.raw()) }
  }

  /** Called by `tx.in`. */
  joinTransaction(attempt: TransactionAttempt): Transaction<V, In> {
    attempt.checkClient(this.sessionClient)
    return new Transaction(attempt, this.storeNamespace)
  }

  /**
   * Waits for a lock and acquires it. Rejects with CONDITION_FAILED if the lock is held and `wait` is 0, with TIMED_OUT
   * after `wait`, and with LOCK_LOST if the lease was lost during the wait. The name must not contain the character 0,
   * which begins the keys of all locks.
   *
   * @param name - Identifies the lock within this namespace.
   * @param options - How long to wait, and how long the lock outlives a holder that fails.
   * @example
   * await using lock = await db.lock('jobs/42', { ttl: 10_000, wait: 5_000 })
   * @example
   * // With `fencing`, the cluster rejects the write if the lock was lost in the meantime.
   * await using lock = await db.lock('jobs/42')
   * await db.put('results/42', 'done', { fencing: lock })
   */
  lock(name: string, options: AcquireOptions = {}): Promise<Lock> {
    return this.sessionClient.attempt(() => acquireLock(this.#lockContext('lock', name), options))
  }

  /**
   * Acquires a lock, runs `body`, releases the lock and returns the result. Rejects like `lock`, and if `body` throws.
   *
   * @param name - Identifies the lock within this namespace.
   * @param body - The work to do under the lock. `lock.signal` aborts if the lock is lost meanwhile.
   * @example
   * await db.withLock('jobs/42', lock => db.put('results/42', 'done', { fencing: lock }))
   */
  async withLock<T>(name: string, body: (lock: Lock) => Promise<T> | T, options: AcquireOptions = {}): Promise<T> {
    checkFunction(body, 'body')
    const lock = await this.lock(name, options)
    try {
      return await body(lock)
    } finally {
      await letExpireSoon(lock.release(), this.sessionClient.context.env)
    }
  }

  /**
   * Returns the semaphore with this name. All its users must pass the same number of permits. Throws a StrettoError
   * BAD_REQUEST for an invalid name or number.
   *
   * @param permits - How many holders the semaphore admits at a time.
   * @example
   * await using permit = await db.semaphore('api', 3).acquire()
   */
  semaphore(name: string, permits: number): Semaphore {
    return new Semaphore(this.#lockContext('semaphore', name), permits)
  }

  /**
   * Returns the election with this name. One client leads at a time, and all clients can observe which. Throws a
   * StrettoError BAD_REQUEST for an invalid name.
   *
   * @example
   * await using leadership = await db.election('scheduler').campaign('me')
   */
  election(name: string): Election<V, In> {
    const namespace = this.storeNamespace.within(reservedPrefix('election', name))
    const candidates = new Store<V>(this.sessionClient, namespace)
    return new Election<V, In>(this.#lockContext('election', name), candidates, value =>
      this.storeNamespace.value(value)
    )
  }

  /**
   * Finds the outcome of a write whose fate was unknown. After `not-applied`, the write will never be applied.
   *
   * @param operationId - The `operationId` of the error with which the write was rejected.
   * @example
   * if (error.operationId !== undefined) console.log(await db.resolve(error.operationId))
   */
  resolve(operationId: string, options: CallOptions = {}): Promise<Resolution<V>> {
    return this.sessionClient.attempt(() => {
      rejectUnknownOptions(options, knownOptions.call)
      return this.sessionClient.outcomeResolver.resolve(
        operationId,
        resolvedDecoder(this.storeNamespace),
        this.sessionClient.deadline(options),
        options.signal
      )
    })
  }

  /**
   * Returns a namespace whose values have their own encoding, or match a schema and are stored as JSON. With a
   * schema, writes take its input type and reads return its output type. A value that does not match, or that could
   * not be read back unchanged, rejects with BAD_REQUEST. Throws a StrettoError BAD_REQUEST or TOO_LARGE for an
   * invalid prefix or encoding.
   *
   * @param prefix - Added to every key, and removed from the keys that reads return.
   * @param described - `utf8`, `json`, `bytes`, a codec, or a Standard Schema such as one of zod or valibot.
   * @example
   * const users = db.sub('users/', 'json')
   */
  sub<Input, T>(prefix: Key, described: StandardSchema<Input, T>): Store<T, Input, CounterKeyFor<T>>
  sub<T>(prefix: Key, described: Codec<T> | StandardSchema<unknown, T>): Store<T, T, CounterKeyFor<T>>
  sub(prefix: Key, described: 'utf8'): Store
  sub(prefix: Key, described: 'bytes'): Store<Uint8Array>
  sub<T = unknown>(prefix: Key, described: 'json'): Store<T, T, CounterKeyFor<T>>
  sub<T>(prefix: Key, described: unknown): Store<T> {
    return new Store<T>(this.sessionClient, this.storeNamespace.within(prefix, codecFor(described), true))
  }

  /**
   * Returns the same interface for the keys under a prefix.
   * Throws a StrettoError BAD_REQUEST or TOO_LARGE for an invalid prefix.
   *
   * @param prefix - Added to every key, and removed from the keys that reads return.
   * @example
   * const team = db.namespace('team-a/')
   */
  namespace(prefix: Key): Store<V, In, CounterKey> {
    return new Store<V, In, CounterKey>(this.sessionClient, this.storeNamespace.within(prefix))
  }

  /**
   * Lists the holders of a lock or semaphore, or the leader of an election, in the order of their fencing tokens. The
   * list is empty if there is none.
   *
   * @param kind - `lock`, `semaphore` or `election`.
   * @example
   * const [holder] = await db.holders('lock', 'jobs/42')
   */
  holders(kind: LockKind, name: string, options: ReadOptions = {}): Promise<readonly Holder[]> {
    return this.sessionClient.attempt(() => {
      rejectUnknownOptions(options, knownOptions.leases)
      return readHolders(kind, this.#lockContext(kind, name).store, options)
    })
  }

  /** @throws StrettoError BAD_REQUEST */
  #lockContext(kind: LockKind, name: string): LockContext {
    const { sessionClient } = this
    const { context, leases, description } = sessionClient
    const namespace = this.storeNamespace.raw(reservedPrefix(kind, name))
    // A long name leaves no room in the key for the description of this client.
    const hasRoom = namespace.prefix.length + 3 * description.length + leaseNameMax <= keyBytesMax
    return {
      env: context.env,
      kind,
      description: hasRoom ? description : '',
      name: `${kind} ${quote(name)}`,
      store: new Store<Uint8Array>(this.sessionClient, namespace),
      toStoredKey: key => namespace.toStoredKey(key),
      leases,
      newName: async options => {
        await sessionClient.ready(options)
        const time = sessionClient.clusterTime.toString(36).padStart(8, '0')
        return `!${time}${context.env
          .random(36 ** 5)
          .toString(36)
          .padStart(5, '0')}`
      }
    }
  }
}
