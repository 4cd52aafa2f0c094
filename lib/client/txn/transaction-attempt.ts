// One run of the function of `transact`: its reads, its buffered writes, and their commit.
//
// All reads use one revision R: that of the first read, which is linearizable. The writes form one transaction, which
// is applied only if nothing that was read has changed. It compares the mod revision of each key that was read (0 for
// an absent one). For each range it checks that no key in it changed after R, which detects new and changed entries,
// and compares the mod revision of each returned entry, which detects deleted ones.
// An increment reads nothing, so it adds no comparison.

import { compareBytes } from '../../base/bytes.ts'
import { refuseInput, StrettoError } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { type PackedComparison, type TxnOperation, txnDepthMax } from '../../protocol/kv/commands.ts'
import type { KeyRange } from '../../protocol/kv/fields.ts'
import {
  boundAfter,
  decodeText,
  encodeText,
  fromBinaryString,
  type Key,
  type Namespace,
  type NamespaceHook,
  toBinaryString
} from '../encoding.ts'
import {
  type CallOptions,
  checkNumber,
  type FencingRef,
  knownOptions,
  type LeaseOptions,
  parseCount,
  rejectUnknownOptions,
  type TransactRangeOptions
} from '../options.ts'
import { checkReadSize } from '../read/read-queue.ts'
import { leaseOf } from '../request-options.ts'
import { type Entry, withDecodedValue, withKeyBytes } from '../results.ts'
import type { SessionClient } from '../session-client.ts'
import { type RawEntry, rawNamespace, readAll, readSnapshot, snapshotRequirements } from '../store-requests.ts'
import { notAnIntegerText } from '../write/error-text.ts'
import type { OptimisticRetry } from '../write/optimistic-retry.ts'
import { checkTxnSize, leastBytesOf } from './encode-txn.ts'
import { type Op, op } from './operations.ts'
import { conflictingKey, hasRevision, sendTxn, validateCounter } from './send-txn.ts'
import { UnawaitedCalls } from './unawaited-calls.ts'

/** What the transaction does to a key. */
interface Written {
  /** Null if the transaction deletes the key; absent if it only increments it. */
  readonly value?: Uint8Array | null
  /** What it adds to the stored counter. */
  readonly by?: number
  /** The namespace of a counter whose new value a schema must accept. */
  readonly validator?: Namespace | undefined
  readonly options: LeaseOptions
}

/** The result of a read that another module has sent. */
export interface ComparedRead {
  readonly revision: number
  /** The stored entries that it has returned. */
  readonly stored: readonly RawEntry[]
  /** They hold while no entry has entered or left the result. */
  readonly comparisons: readonly PackedComparison[]
}

/** All namespaces of a transaction share one attempt, which knows keys by their full names. */
export class TransactionAttempt {
  /** The commit has begun, or the function has failed: later reads and writes throw. */
  over = false
  /** Every asynchronous call that the function can make on its transaction must be tracked here. */
  readonly calls = new UnawaitedCalls()
  /** Runs after the function, and may still read and write. If it gives false, the function runs again. */
  declare finish?: (options: CallOptions) => Promise<boolean>
  /** The first key or range that was read: the transaction takes turns by it if it fails without a conflict. */
  firstRead = ''
  /** A read failed because the revision of the transaction is compacted. */
  snapshotUnavailable = false
  readonly #client: SessionClient
  readonly #attempts: OptimisticRetry
  /** The revision of the first read, once known. */
  #revision: Promise<number> | null = null
  /** The entries that were read; null for an absent key. */
  #read = new Map<string, RawEntry | null>()
  /** The comparisons of the commit, by the key that was read, or by the beginning of the range. */
  readonly #compares = new Map<string, PackedComparison[]>()
  readonly #written = new Map<string, Written>()
  readonly #included = new Map<string, TxnOperation>()
  /** The hooks of the namespaces in which the transaction stores values. */
  readonly #hooks = new Set<NamespaceHook>()
  /** A lower bound of the size of the commit. */
  #bytes = 0

  constructor(session: SessionClient, attempts: OptimisticRetry) {
    this.#client = session
    this.#attempts = attempts
  }

  /** @throws StrettoError BAD_REQUEST unless the transaction belongs to this client */
  checkClient(session: SessionClient): void {
    if (session !== this.#client) refuseInput('a transaction can include only namespaces and queues of its own client')
  }

  async get(namespace: Namespace, keys: readonly Key[]): Promise<(Entry<unknown> | null)[]> {
    this.#refuseIfOver()
    let bytes = 0
    const names = keys.map(key => {
      const name = toBinaryString(namespace.toStoredKey(key))
      checkReadSize((bytes += name.length))
      return name
    })
    // A read returns the writes before its call, not those that follow while it waits.
    const own = names.map(name => this.#written.get(name))
    // All reads have one revision, so a key that has been read cannot have another value.
    const missing = [...new Set(names.filter((name, at) => own[at]?.value === undefined && !this.#read.has(name)))]
    if (missing.length > 0) {
      const { entries } = await this.#reading(missing, at =>
        readSnapshot(this.#client, missing, at, this.#attempts.options)
      )
      for (const [at, name] of missing.entries()) this.#noteRead(name, entries[at]!)
    }
    return names.map((name, at) => {
      const entry = this.#entryAfter(name, own[at])
      return entry && toEntry(entry, namespace)
    })
  }

  async range(namespace: Namespace, options: TransactRangeOptions): Promise<Entry<unknown>[]> {
    this.#refuseIfOver()
    rejectUnknownOptions(options, knownOptions.transactRange)
    const { limit = 0, reverse = false } = options
    if (options.limit !== undefined) parseCount(limit, 'limit', 1)
    const range = namespace.range(options)
    const hiddenRangeOf = namespace.hiddenKeysIn(range)
    const own = new Map([...this.#written].filter(([name]) => isWithin(name, range) && !hiddenRangeOf?.(name)))
    // Reads more entries, because this transaction may have deleted some of them.
    const asked = limit === 0 ? 0 : limit + own.size
    const start = toBinaryString(range.from)
    const { revision, entries } = await this.#reading([start], at => {
      const { timeout, signal = null } = this.#attempts.options
      const terms = {
        limit: asked,
        reverse,
        hiddenRangeOf,
        timeoutMs: Number(timeout),
        signal,
        ...snapshotRequirements(at)
      }
      return readAll(this.#client, { ...range, ...terms })
    })
    // A range that ends before it begins is always empty.
    if (range.to !== null && compareBytes(range.from, range.to) >= 0) return []
    const isCut = asked > 0 && entries.length === asked
    const observed = isCut ? observedRange(range, entries.at(-1)!.key, reverse) : range
    // The entries come first, so that a conflict is blamed on the key that has changed, if the range has returned it.
    for (const entry of entries) this.#noteRead(entry.key, entry)
    for (const part of namespace.split(observed)) {
      this.#compare(start, { target: 'modRevision', relation: 'lt', ...part, operand: revision + 1 })
    }
    const left = entries.filter(({ key }) => !own.has(key))
    const added = [...own].flatMap(([name, written]) => this.#entryAfter(name, written) ?? [])
    const all = [...left, ...added].toSorted((a, b) => (a.key < b.key ? -1 : 1))
    if (reverse) all.reverse()
    return (limit === 0 ? all : all.slice(0, limit)).map(entry => toEntry(entry, namespace))
  }

  /** The writes so far, by their full keys. @internal */
  get written(): ReadonlyMap<string, Written> {
    return this.#written
  }

  /**
   * Runs the query of an index at the revision of the transaction. Conflicting transactions take turns by `name`.
   * @internal
   */
  async query<T extends ComparedRead>(
    name: string,
    ask: (atRevision: number, options: CallOptions) => Promise<T>
  ): Promise<T> {
    this.#refuseIfOver()
    const result = await this.#reading([name], at => ask(at, this.#attempts.options))
    for (const entry of result.stored) this.#noteRead(entry.key, entry)
    for (const comparison of result.comparisons) this.#compare(name, comparison)
    return result
  }

  /** Call it before each write. @throws StrettoError BAD_REQUEST if the transaction has ended */
  beginWrite(): void {
    this.#refuseIfOver()
    this.calls.noteWrite()
  }

  put(namespace: Namespace, key: Key, value: unknown, options: LeaseOptions): void {
    this.beginWrite()
    rejectUnknownOptions(options, knownOptions.lease)
    leaseOf(options)
    const name = this.#writtenName(namespace, key)
    // Only a key that the transaction has read keeps its unknown fields, and not after its deletion.
    const before = this.#read.has(name) ? this.#entryAfter(name, this.#written.get(name)) : null
    this.#write(name, { value: namespace.rewritten(before?.value, namespace.value(value)), options })
  }

  increment(namespace: Namespace, key: Key, by: number, options: Pick<LeaseOptions, 'ttl'>): void {
    this.beginWrite()
    rejectUnknownOptions(options, knownOptions.opAdd)
    leaseOf(options)
    checkNumber('increment', by)
    const name = this.#writtenName(namespace, key)
    const validator = namespace.codec.format === 'schema' ? namespace : undefined
    const before = this.#written.get(name)
    if (before?.value === undefined) {
      return this.#write(name, { validator, options, ...before, by: (before?.by ?? 0) + by })
    }
    const value = sumOf(name, before.value, by)
    if (validator) validateCounter(validator, { op: 'increment', by }, before.value)
    this.#write(name, { value, options: before.value === null ? options : before.options })
  }

  delete(namespace: Namespace, key: Key): void {
    this.beginWrite()
    this.#write(toBinaryString(namespace.toStoredKey(key)), { value: null, options: {} })
  }

  #writtenName(namespace: Namespace, key: Key): string {
    for (const hook of namespace.hooks ?? []) this.#hooks.add(hook)
    return toBinaryString(namespace.toWrittenKey(key))
  }

  /** A write that exceeds the limit is kept, so that the commit fails even if the function catches the error. */
  #write(name: string, written: Written): void {
    const before = this.#written.get(name)
    this.#written.set(name, written)
    this.#bytes += (written.value?.length ?? 0) + (before === undefined ? name.length : -(before.value?.length ?? 0))
    checkTxnSize(this.#bytes)
  }

  /**
   * Adds an operation to the commit. Reads of this transaction do not see its effect. Only the first operation for a
   * key counts. @throws StrettoError BAD_REQUEST, TOO_LARGE
   */
  include(namespace: Namespace, key: Key, operation: Op): void {
    this.beginWrite()
    const name = toBinaryString(namespace.toStoredKey(key))
    if (this.#included.has(name)) return
    const packed = operation.pack(namespace, txnDepthMax - 1)
    this.#included.set(name, packed)
    checkTxnSize((this.#bytes += leastBytesOf(packed)))
  }

  /** Takes back what `include` has added for a key. @internal */
  exclude(namespace: Namespace, key: Key): void {
    const name = toBinaryString(namespace.toStoredKey(key))
    this.#bytes -= leastBytesOf(this.#included.get(name)!)
    this.#included.delete(name)
  }

  /** Saves the read of a key that seldom exists. If it does exist, the function runs again. @internal */
  assumeAbsent(namespace: Namespace, key: Key): void {
    this.#noteRead(toBinaryString(namespace.toStoredKey(key)), null)
  }

  /** False if the function must run again. The transaction has then waited behind conflicting ones. */
  async commit(fencing: FencingRef | undefined): Promise<boolean> {
    await this.#settleCalls()
    if (this.finish && !(await this.finish(this.#attempts.options))) return false
    this.over = true
    if (this.#written.size + this.#included.size === 0) return true
    const client = this.#client
    const attempts = this.#attempts
    const written = [...this.#written]
    // Committing now would make the admitted transaction fail. After the wait, what this one has read is outdated.
    const admission = attempts.queueBehindOthers([...this.#written.keys()].filter(name => this.#read.has(name)))
    if (admission !== null) return admission.then(() => false)
    const onTrue = [
      ...[...this.#included.values()].map(packed => ({ pack: () => packed, read: () => null })),
      ...written.map(([name, change]) => operationOf(fromBinaryString(name), change))
    ]
    const counters = written.filter(([, { validator }]) => validator).map(([name]) => name)
    const namespace =
      this.#hooks.size === 0 ? rawNamespace : Object.assign(rawNamespace.raw(), { hooks: [...this.#hooks] })
    for (;;) {
      const reads = new Map(this.#compares)
      if (counters.length > 0) await this.#validateCounters(counters, reads)
      const parts = { compares: [{ pack: () => [...reads.values()].flat() }], onTrue, onFalse: [] }
      const { succeeded } = await client.attempt((): Promise<{ readonly succeeded: boolean }> => {
        return sendTxn(client, namespace, parts, { ...attempts.options, fencing })
      })
      if (succeeded) return true
      const key = await conflictingKey(client, reads, attempts)
      await attempts.rest(key)
      // Otherwise only a counter has changed, which the function has not seen.
      if (this.#compares.has(key)) return false
    }
  }

  /** No write depends on a read that ends after the function, so the commit does not compare what it has read. */
  async #settleCalls(): Promise<void> {
    const read = new Map(this.#read)
    await this.calls.settle(this.#client.context.env)
    this.#read = read
  }

  /** Nodes know no schema, so the client validates the new values, and adds to `reads` what it has read for that. */
  async #validateCounters(names: readonly string[], reads: Map<string, PackedComparison[]>): Promise<void> {
    const unread = names.filter(name => !this.#read.has(name))
    await this.#attempts.queueBehindOthers(unread)
    const { entries } = await readSnapshot(this.#client, names, 0, this.#attempts.options)
    for (const [at, name] of names.entries()) {
      const { validator, by } = this.#written.get(name)!
      const entry = this.#read.has(name) ? this.#read.get(name) : entries[at]
      validateCounter(validator!, { op: 'increment', by: by! }, entry?.value)
      reads.set(name, [...(reads.get(name) ?? []), isUnchanged(name, entry)])
    }
  }

  #noteRead(name: string, entry: RawEntry | null): void {
    if (!this.#read.has(name)) this.#compare(name, isUnchanged(name, entry))
    this.#read.set(name, entry)
  }

  #compare(read: string, comparison: PackedComparison): void {
    if (this.calls.isSettling) return
    this.#compares
      .set(read, this.#compares.get(read) ?? [])
      .get(read)!
      .push(comparison)
  }

  /** The entry as it was read, after the change that the transaction has made to it. */
  #entryAfter(key: string, written: Written | undefined): RawEntry | null {
    const stored = this.#read.get(key) ?? null
    if (written === undefined) return stored
    const { by, value = sumOf(key, stored?.value, by!) } = written
    return value && { key, value, createRevision: 0, modRevision: 0, version: 0, leaseId: 0 }
  }

  /** Runs a read at the revision of the first one. */
  async #reading<T extends { readonly revision: number }>(
    keys: readonly string[],
    ask: (atRevision: number) => Promise<T>
  ): Promise<T> {
    try {
      if (this.#revision !== null) return await ask(await this.#revision)
      this.firstRead = keys[0]!
      const first = this.#attempts.queueBehindOthers(keys)?.then(() => ask(0)) ?? ask(0)
      this.#revision = first.then(({ revision }) => revision)
      // No other read may be waiting for it: avoids an unhandled rejection.
      this.#revision.catch(() => {})
      return await first
    } catch (error) {
      // UNAVAILABLE: an interrupted range whose revision is compacted.
      const codes = ['COMPACTED', 'UNAVAILABLE']
      if (error instanceof StrettoError && codes.includes(error.code)) this.snapshotUnavailable = true
      throw error
    }
  }

  #refuseIfOver(): void {
    if (this.over) refuseInput('the transaction has ended; await all its reads and writes inside the function')
  }
}

function isUnchanged(name: string, entry: RawEntry | null | undefined): PackedComparison {
  return hasRevision(fromBinaryString(name), 'modRevision', entry?.modRevision ?? 0)
}

function operationOf(key: Uint8Array, { value, by, options }: Written): Op {
  if (value === undefined) return op.add(key, by, options)
  return value === null ? op.delete(key) : op.put(key, value, options)
}

/** The counter after an increment, by the rules of the nodes. @throws StrettoError BAD_REQUEST */
function sumOf(name: string, stored: Uint8Array | null | undefined, by: number): Uint8Array {
  const text = stored ? decodeText(stored) : '0'
  const before = Number(text)
  if (String(before) === text && [before, before + by].every(Number.isSafeInteger))
    return encodeText(String(before + by))
  refuseInput(notAnIntegerText(quote(name)))
}

function toEntry(entry: RawEntry, namespace: Namespace): Entry<unknown> {
  const key = fromBinaryString(entry.key)
  return withKeyBytes(withDecodedValue({ ...entry, key: namespace.toUserKey(key) }, namespace), key, namespace)
}

function isWithin(name: string, { from, to }: KeyRange): boolean {
  return name >= toBinaryString(from) && (to === null || name < toBinaryString(to))
}

/** The part of a range that a read with a limit has covered. */
function observedRange({ from, to }: KeyRange, last: string, reverse: boolean): KeyRange {
  return reverse ? { from: fromBinaryString(last), to } : { from, to: boundAfter(fromBinaryString(last)) }
}
