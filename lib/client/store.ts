// The key-value interface, for the whole store or one namespace of it.
import {
  type AppendCommand,
  commandOp,
  type DeleteCommand,
  type NumberCommand,
  type PutCommand,
  packCommand
} from '../protocol/kv/commands.ts'
import { keyBytesMax } from '../protocol/kv/fields.ts'
import type { Codec, Key, Namespace } from './encoding.ts'
import { Election } from './lock/election.ts'
import { type Holder, type LockKind, readHolders } from './lock/holder.ts'
import { type Lease, letExpireSoon } from './lock/lease.ts'
import type { AcquireOptions } from './lock/lease-guard.ts'
import type { GrantOptions, Leases } from './lock/leases.ts'
import { acquireLock, type Lock, type LockContext } from './lock/lock.ts'
import { Semaphore } from './lock/semaphore.ts'
import {
  type CallOptions,
  type ChangeOptions,
  checkFunction,
  type DeleteOptions,
  type DeleteRangeOptions,
  type Duration,
  type IncrementOptions,
  knownOptions,
  type NamedBounds,
  type PutOptions,
  type ReadOptions,
  rejectUnknownOptions,
  type TransactOptions
} from './options.ts'
import { conditionOf, fencingOf, leaseOf } from './request-options.ts'
import { reservedPrefix } from './reserved-keys.ts'
import type { AppendResult, DeleteResult, IncrementResult, PutResult, Resolution } from './results.ts'
import { codecFor, type StandardSchema } from './schema.ts'
import type { SessionClient } from './session-client.ts'
import { StoreReader } from './store-reader.ts'
import { type DeleteRangeResult, deleteRangeInPages } from './txn/delete-range.ts'
import { sequenceOf } from './txn/encode-txn.ts'
import { expiringIncrement, incrementedValue, numberCommand } from './txn/number-commands.ts'
import { runOptimisticTxn, Transaction } from './txn/optimistic-txn.ts'
import { sendPackedTxn } from './txn/send-txn.ts'
import type { TransactionAttempt } from './txn/transaction-attempt.ts'
import { Txn } from './txn/txn.ts'
import { type TouchOptions, touch } from './write/expiring.ts'
import {
  decodeDeleted,
  decodeLength,
  decodeNumberValue,
  decodeRevision,
  deletedEntryDecoder,
  putDecoder,
  type ResultDecoder,
  resolvedDecoder
} from './write/result-decoders.ts'
import { type UpdateFunction, type UpdateOptions, type UpdateResult, update } from './write/update.ts'

/** Room for the name of a lease in a queue, and for the bound after it. */
const leaseNameMax = 20

/** The key of a counter. In a namespace whose values cannot be numbers, no key has this type. */
type CounterKeyFor<V> = unknown extends V
  ? Key
  : [Extract<V, number | bigint | string | Uint8Array>] extends [never]
    ? never
    : Key

/**
 * All keys, or those under a prefix. Calls reject with a `StrettoError`, whose `fate` says whether a write may have been
 * applied, or with the reason of their signal. `V` is the type of the values that reads return, `In` the type that
 * writes take; they differ only with a schema. `CounterKey` is `never` where counters make no sense.
 */
export class Store<V = string, In = V, CounterKey extends Key = Key> extends StoreReader<V> {
  /**
   * Stores a value: `const { revision } = await db.put('a', '1')`. Rejects with CONDITION_FAILED if `ifRevision` or
   * `ifAbsent` does not hold, with FENCED if the lock of `fencing` is lost, and with LEASE_NOT_FOUND if the `lease` has
   * ended.
   */
  put(key: Key, value: In, options?: PutOptions): Promise<PutResult<V>> {
    return this.sessionClient.attempt(() => {
      if (options === undefined) {
        // The most frequent call: packed directly, without a command object.
        const name = this.storeNamespace.toWrittenKey(key)
        const bytes = this.storeNamespace.value(value)
        const command = [commandOp.put, name, bytes]
        return this.sessionClient.sendWrite({
          read: decodeRevision,
          namespace: this.storeNamespace,
          command,
          contentBytes: name.length + bytes.length
        })
      }
      rejectUnknownOptions(options, knownOptions.put)
      return this.#putBytes(key, this.storeNamespace.value(value), options)
    })
  }

  #putBytes(key: Key, bytes: Uint8Array, options: PutOptions): Promise<PutResult<V>> {
    const { previous = false } = options
    const command: PutCommand = {
      op: 'put',
      key: this.storeNamespace.toWrittenKey(key),
      value: bytes,
      ifRevision: conditionOf(options),
      previous,
      ...leaseOf(options),
      fencing: fencingOf(options)
    }
    const read = previous || options.ttl !== undefined ? putDecoder(this.storeNamespace, previous) : decodeRevision
    return this.#write(read, command, bytes.length, options)
  }

  /**
   * Deletes a key: `await db.delete('a')`. `deleted` is 0 if the key did not exist. Rejects with CONDITION_FAILED and
   * FENCED like `put`.
   */
  delete(key: Key, options: DeleteOptions = {}): Promise<DeleteResult<V>> {
    return this.sessionClient.attempt(() => {
      rejectUnknownOptions(options, knownOptions.delete)
      const { previous = false } = options
      const command: DeleteCommand = {
        op: 'delete',
        key: this.storeNamespace.toStoredKey(key),
        ifRevision: conditionOf(options),
        previous,
        fencing: fencingOf(options)
      }
      return this.#write(previous ? deletedEntryDecoder(this.storeNamespace) : decodeDeleted, command, 0, options)
    })
  }

  /**
   * Adds `by` to an integer; an absent key counts as 0: `const { value } = await db.increment('visits')`. Rejects with
   * BAD_REQUEST if the value is no integer in decimal, or if the schema of the namespace rejects the result.
   */
  increment(key: CounterKey, by = 1, options: IncrementOptions = {}): Promise<IncrementResult> {
    return this.sessionClient.attempt(() => {
      if (options?.ttl === undefined) return this.#updateNumber('increment', key, by, options)
      const { ttl, ...others } = options
      return this.#updateNumber('increment', key, by, others, ttl)
    })
  }

  /** Stores `number` if the value is greater or the key is absent: `await db.min('best/seconds', 42)`. */
  min(key: CounterKey, number: number, options: ChangeOptions = {}): Promise<IncrementResult> {
    return this.sessionClient.attempt(() => this.#updateNumber('min', key, number, options))
  }

  /** Stores `number` if the value is less or the key is absent: `await db.max('high-score', 9000)`. */
  max(key: CounterKey, number: number, options: ChangeOptions = {}): Promise<IncrementResult> {
    return this.sessionClient.attempt(() => this.#updateNumber('max', key, number, options))
  }

  /**
   * Appends the encoded `value` to the stored one: `await db.append('log/today', 'started\n')`. `length` is the new
   * size in bytes. Rejects with BAD_REQUEST in a namespace of JSON values.
   */
  append(key: Key, value: In, options: ChangeOptions = {}): Promise<AppendResult> {
    return this.sessionClient.attempt(() => {
      rejectUnknownOptions(options, knownOptions.change)
      const command = {
        op: 'append',
        key: this.storeNamespace.toWrittenKey(key),
        value: this.storeNamespace.appended(value)
      } as const
      return this.#write(decodeLength, command, command.value.length, options)
    })
  }

  /**
   * Deletes all keys that begin with `prefix`, or those from `from` (inclusive) to `to` (exclusive): `await
   * db.deleteRange({ prefix: 'tmp/' })`. Rejects with TOO_LARGE above 10,000 keys, unless `atomic` is false.
   */
  deleteRange(bounds: NamedBounds, options: DeleteRangeOptions = {}): Promise<DeleteRangeResult> {
    return this.sessionClient.attempt(() =>
      deleteRangeInPages(this.sessionClient, this.storeNamespace, bounds, options)
    )
  }

  /**
   * Replaces the value by what `change` returns for the current one: `await db.update('stock', value =>
   * String(Number(value) - 1))`. If another write interferes, calls `change` again, until the deadline. `change` gets
   * null if the key does not exist. The key keeps its lease unless `ttl` or `lease` is given.
   */
  update(key: Key, change: UpdateFunction<V, In>, options: UpdateOptions = {}): Promise<UpdateResult<V>> {
    const store = { namespace: this.storeNamespace, get: this.get.bind(this), putBytes: this.#putBytes.bind(this) }
    return this.sessionClient.attempt(() => update<V, In>(store, this.sessionClient, key, change, options))
  }

  /**
   * Restarts the time after which a key expires, or sets this time with `ttl`: `await db.touch('session/7', { ttl:
   * '30m' })`. Resolves with false if the key does not exist.
   */
  touch(key: Key, options: TouchOptions = {}): Promise<boolean> {
    return this.sessionClient.attempt(() => {
      const values = new Store<Uint8Array>(this.sessionClient, this.storeNamespace.raw())
      return touch(values, this.sessionClient, this.leases, key, options)
    })
  }

  /**
   * Grants a lease and renews it until it is revoked or the client closes: `await using lease = await db.lease({ ttl:
   * 10_000 })`. The cluster deletes the keys of a lease when the lease ends.
   */
  lease(options: GrantOptions): Promise<Lease> {
    return this.sessionClient.leases.grant(options)
  }

  /** Lists, reads, renews and revokes leases, also those of other clients. */
  get leases(): Leases {
    return this.sessionClient.leases
  }

  /** Begins an atomic transaction: `await db.txn().if(cmp('a').absent()).then(op.put('a', '1')).else(op.get('a')).commit()`. */
  txn(): Txn<V, [], [], In> {
    return new Txn<V, [], [], In>(this.sessionClient, this.storeNamespace)
  }

  /**
   * Runs `body` as an optimistic transaction and returns its result: `await db.transact(async tx => tx.put('b', (await
   * tx.get('a'))?.value ?? ''))`. The writes are stored only if nothing that `body` read has changed; otherwise `body`
   * runs again, until the deadline. If `body` throws, nothing is written and the call rejects. Other
   * namespaces take part through `tx.in(namespace)`.
   */
  transact<T>(body: (tx: Transaction<V, In>) => Promise<T> | T, options: TransactOptions = {}): Promise<T> {
    return this.sessionClient.attempt(() => runOptimisticTxn(this.sessionClient, this.storeNamespace, body, options))
  }

  /** For queues, which are in a module of their own. `raw`: the same keys with their values as bytes. @internal */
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
   * Waits for a lock and acquires it: `await using lock = await db.lock('jobs/42', { ttl: 10_000, wait: 5_000 })`.
   * Rejects with CONDITION_FAILED if the lock is held and `wait` is 0, with TIMED_OUT after `wait`, and with LOCK_LOST
   * if the lease was lost during the wait. The name is a text without the character 0, which begins the keys of all
   * locks.
   */
  lock(name: string, options: AcquireOptions = {}): Promise<Lock> {
    return this.sessionClient.attempt(() => acquireLock(this.#lockContext('lock', name), options))
  }

  /**
   * Runs `body` while it holds the lock, releases the lock and returns the result: `await db.withLock('jobs/42', async
   * lock => { ... })`. `lock.signal` aborts if the lock is lost meanwhile. Rejects like `lock`, and if `body` throws.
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
   * Names a semaphore: `const permit = await db.semaphore('api', 3).acquire()`. All its users must pass the same number
   * of permits. Throws a StrettoError BAD_REQUEST for an invalid name or number.
   */
  semaphore(name: string, permits: number): Semaphore {
    return new Semaphore(this.#lockContext('semaphore', name), permits)
  }

  /**
   * Names an election: `const leadership = await db.election('scheduler').campaign('me')`. One client leads at a time,
   * and all clients can observe it. Throws a StrettoError BAD_REQUEST for an invalid name.
   */
  election(name: string): Election<V, In> {
    const namespace = this.storeNamespace.within(reservedPrefix('election', name))
    const candidates = new Store<V>(this.sessionClient, namespace)
    return new Election<V, In>(this.#lockContext('election', name), candidates, value =>
      this.storeNamespace.value(value)
    )
  }

  /**
   * Finds the outcome of a write whose fate was unknown: `await db.resolve(error.operationId)`. After `not-applied`,
   * the write will never be applied.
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
   * A namespace whose values have an encoding of their own, or match a schema (Standard Schema: zod, valibot, ...) and
   * are stored as JSON: `const users = db.sub('users/', 'json')`. With a schema, writes take its input type and reads
   * return its output type. A value that does not match, or that could not be read back unchanged, rejects with
   * BAD_REQUEST. Throws a StrettoError BAD_REQUEST or TOO_LARGE for an invalid prefix or encoding.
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
   * The same interface for the keys under `prefix`, which callers do not see: `const team = db.namespace('team-a/')`.
   * Throws a StrettoError BAD_REQUEST or TOO_LARGE for an invalid prefix.
   */
  namespace(prefix: Key): Store<V, In, CounterKey> {
    return new Store<V, In, CounterKey>(this.sessionClient, this.storeNamespace.within(prefix))
  }

  /**
   * Who holds a lock or the permits of a semaphore, or leads an election, in the order of their fencing tokens; empty
   * if nobody does: `const [holder] = await db.holders('lock', 'jobs/42')`.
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
    // A long name leaves no room for it.
    const hasRoom = namespace.prefix.length + 3 * description.length + leaseNameMax <= keyBytesMax
    return {
      env: context.env,
      kind,
      description: hasRoom ? description : '',
      name: `${kind} '${name}'`,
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

  #updateNumber(
    name: NumberCommand['op'],
    key: Key,
    by: number,
    options: ChangeOptions,
    ttl?: Duration
  ): Promise<IncrementResult> {
    rejectUnknownOptions(options, knownOptions.change)
    const { sessionClient, storeNamespace } = this
    const command = numberCommand(name, storeNamespace, key, by)
    if (ttl === undefined && storeNamespace.codec.format !== 'schema')
      return this.#write(decodeNumberValue, command, 0, options)
    const txn = ttl === undefined ? sequenceOf([command]) : expiringIncrement(command, ttl)
    return sendPackedTxn(sessionClient, storeNamespace, txn, options, (revision, answer) => {
      return answer === null ? { revision, resultGone: true } : { value: incrementedValue(answer, by), revision }
    })
  }

  #write(
    read: ResultDecoder,
    command: PutCommand | DeleteCommand | NumberCommand | AppendCommand,
    valueBytes: number,
    options: ChangeOptions | undefined
  ): Promise<never> {
    const contentBytes = command.key.length + valueBytes
    return this.sessionClient.sendWrite(
      { read, namespace: this.storeNamespace, command: packCommand(command), contentBytes },
      options
    )
  }
}
