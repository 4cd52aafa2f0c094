// The writes of the key-value interface: puts, deletions, counters and updates.
import {
  type AppendCommand,
  commandOp,
  type DeleteCommand,
  type NumberCommand,
  type PutCommand,
  packCommand
} from '../protocol/kv/commands.ts'
import type { Key } from './encoding.ts'
import {
  type CallOptions,
  type ChangeOptions,
  type DeleteOptions,
  type DeleteRangeOptions,
  type Duration,
  type IncrementOptions,
  knownOptions,
  type NamedBounds,
  type PutOptions,
  rejectUnknownOptions
} from './options.ts'
import { conditionOf, fencingOf, leaseOf } from './request-options.ts'
import type { AppendResult, DeleteResult, Entry, IncrementResult, PutResult } from './results.ts'
import { StoreReader } from './store-reader.ts'
import { type DeleteRangeResult, deleteRangeInPages } from './txn/delete-range.ts'
import { sequenceOf } from './txn/encode-txn.ts'
import { expiringIncrement, incrementedValue, numberCommand } from './txn/number-commands.ts'
import { sendPackedTxn } from './txn/send-txn.ts'
import { OptimisticRetry } from './write/optimistic-retry.ts'
import {
  decodeDeleted,
  decodeLength,
  decodeNumberValue,
  decodeRevision,
  deletedEntryDecoder,
  putDecoder,
  type ResultDecoder
} from './write/result-decoders.ts'
import { type UpdateFunction, type UpdateOptions, type UpdateResult, update } from './write/update.ts'

/** Writes to all keys, or to those under a prefix. */
export class StoreWriter<V, In, CounterKey extends Key> extends StoreReader<V> {
  /**
   * Stores a value. Rejects with CONDITION_FAILED if `ifRevision` or `ifAbsent` does not hold, with FENCED if the lock
   * of `fencing` is lost, and with LEASE_NOT_FOUND if the `lease` has ended.
   *
   * @param key - A string or bytes.
   * @param value - The value, which is encoded with the encoding of the client or namespace.
   * @param options - Conditions, expiry and timeout.
   * @example
   * const { revision } = await db.put('a', '1')
   * @example
   * // Only if nobody has claimed it, and only for a minute.
   * await db.put('claims/42', 'worker-1', { ifAbsent: true, ttl: '1m' })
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
      const { sessionClient, storeNamespace } = this
      const bytes = storeNamespace.value(value)
      if (!conditionOf(options) || !storeNamespace.codec.hasMetUnknownFields?.())
        return this.#putBytes(key, bytes, options)
      const attempts = new OptimisticRetry(sessionClient, options)
      return this.#getBytes(key, attempts.options).then(entry => {
        const stored = entry?.modRevision === options.ifRevision ? entry?.value : null
        return this.#putBytes(key, storeNamespace.rewritten(stored, bytes), { ...options, ...attempts.options })
      })
    })
  }

  #getBytes(key: Key, options: CallOptions): Promise<Entry<Uint8Array> | null> {
    return new StoreReader<Uint8Array>(this.sessionClient, this.storeNamespace.raw()).get(key, options)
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
   * Deletes a key. In the result, `deleted` is 0 if the key did not exist.
   * Rejects with CONDITION_FAILED and FENCED like `put`.
   *
   * @example
   * const { deleted } = await db.delete('a')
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
   * Atomically adds `by` to an integer. Rejects with BAD_REQUEST if the value is not a decimal integer, or if the
   * schema of the namespace rejects the result.
   *
   * @param key - The counter. An absent key counts as 0.
   * @param by - A safe integer, which may be negative; 1 by default.
   * @example
   * const { value } = await db.increment('visits')
   */
  increment(key: CounterKey, by = 1, options: IncrementOptions = {}): Promise<IncrementResult> {
    return this.sessionClient.attempt(() => {
      if (options?.ttl === undefined) return this.#updateNumber('increment', key, by, options)
      const { ttl, ...others } = options
      return this.#updateNumber('increment', key, by, others, ttl)
    })
  }

  /**
   * Stores `number` if it is less than the current value, or if the key is absent.
   *
   * @example
   * await db.min('best/seconds', 42)
   */
  min(key: CounterKey, number: number, options: ChangeOptions = {}): Promise<IncrementResult> {
    return this.sessionClient.attempt(() => this.#updateNumber('min', key, number, options))
  }

  /**
   * Stores `number` if it is greater than the current value, or if the key is absent.
   *
   * @example
   * await db.max('high-score', 9000)
   */
  max(key: CounterKey, number: number, options: ChangeOptions = {}): Promise<IncrementResult> {
    return this.sessionClient.attempt(() => this.#updateNumber('max', key, number, options))
  }

  /**
   * Appends the encoded `value` to the stored one. In the result, `length` is the new size in bytes. Rejects with
   * BAD_REQUEST in a namespace of JSON values.
   *
   * @example
   * await db.append('log/today', 'started\n')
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
   * Deletes a range of keys. Rejects with TOO_LARGE above 10,000 keys, unless `atomic` is false.
   *
   * @param bounds - A `prefix`, or `from` (inclusive) and `to` (exclusive). At least one is required.
   * @example
   * await db.deleteRange({ prefix: 'tmp/' })
   */
  deleteRange(bounds: NamedBounds, options: DeleteRangeOptions = {}): Promise<DeleteRangeResult> {
    return this.sessionClient.attempt(() =>
      deleteRangeInPages(this.sessionClient, this.storeNamespace, bounds, options)
    )
  }

  /**
   * Replaces a value with the result of `change`. If another write interferes, it calls `change` again, until the
   * deadline. The key keeps its lease unless `ttl` or `lease` is given, and the value keeps the fields that its schema
   * does not know.
   *
   * @param change - Gets the current value, or null if the key does not exist. It may run several times, so it should
   *   have no side effects.
   * @example
   * await db.update('stock', value => String(Number(value) - 1))
   */
  update(key: Key, change: UpdateFunction<V, In>, options: UpdateOptions<In> = {}): Promise<UpdateResult<V>> {
    const store = {
      namespace: this.storeNamespace,
      getBytes: this.#getBytes.bind(this),
      putBytes: this.#putBytes.bind(this)
    }
    return this.sessionClient.attempt(() => update<V, In>(store, this.sessionClient, key, change, options))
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
