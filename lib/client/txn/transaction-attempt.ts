// One run of the function of `transact`: its reads, its buffered writes, and their commit.
//
// All reads use one revision R: that of the first read, which is linearizable. The writes form one transaction, which
// is applied only if nothing that was read has changed. It compares the mod revision of each key that was read (0 for
// an absent one). For each range it checks that no key in it changed after R, which detects new and changed entries,
// and compares the mod revision of each returned entry, which detects deleted ones.

import { compareBytes } from '../../base/bytes.ts'
import { refuseInput, StrettoError } from '../../base/errors.ts'
import { txnDepthMax } from '../../protocol/kv/commands.ts'
import type { KeyRange } from '../../protocol/kv/fields.ts'
import { boundAfter, fromBinaryString, type Key, type Namespace, toBinaryString } from '../encoding.ts'
import {
  type FencingRef,
  knownOptions,
  type LeaseOptions,
  parseCount,
  rejectUnknownOptions,
  type TransactRangeOptions
} from '../options.ts'
import { checkReadSize } from '../read/read-queue.ts'
import { leaseOf } from '../request-options.ts'
import { reservedRangeOf } from '../reserved-keys.ts'
import { type Entry, withKeyBytes } from '../results.ts'
import type { SessionClient } from '../session-client.ts'
import { type RawEntry, rawNamespace, readAll, readSnapshot, snapshotRequirements } from '../store-requests.ts'
import type { OptimisticRetry } from '../write/optimistic-retry.ts'
import { Comparison } from './comparisons.ts'
import { checkTxnSize, leastBytesOf, type PackableOp } from './encode-txn.ts'
import { type Op, op } from './operations.ts'
import { sendTxn } from './send-txn.ts'

interface Written {
  /** Null if the transaction deletes the key. */
  readonly value: Uint8Array | null
  readonly options: LeaseOptions
}

interface RangeRead extends KeyRange {
  readonly revision: number
}

/** All namespaces of a transaction share one attempt, which knows keys by their full names. */
export class TransactionAttempt {
  /** The function has returned: later reads and writes throw. */
  over = false
  /** The first key or range that was read: transactions that read it, too, are likely to conflict with this one. */
  firstRead = ''
  /** A read failed because the revision of the transaction is compacted. */
  snapshotUnavailable = false
  readonly #client: SessionClient
  readonly #attempts: OptimisticRetry
  /** The revision of the first read, once known. */
  #revision: Promise<number> | null = null
  /** The mod revisions of the keys that were read. */
  readonly #read = new Map<string, number>()
  readonly #ranges: RangeRead[] = []
  readonly #written = new Map<string, Written>()
  readonly #included = new Map<string, PackableOp>()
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
    const stored = new Map<string, RawEntry | null>()
    const missing = [...new Set(names.filter((_, at) => own[at] === undefined))]
    if (missing.length > 0) {
      const { entries } = await this.#reading(missing[0]!, at =>
        readSnapshot(this.#client, missing, at, this.#attempts.options)
      )
      for (const [at, name] of missing.entries()) {
        const entry = entries[at]!
        stored.set(name, entry)
        this.#read.set(name, entry?.modRevision ?? 0)
      }
    }
    return names.map((name, at) => {
      const written = own[at]
      const entry = written === undefined ? stored.get(name)! : writtenEntry(name, written)
      return entry === null ? null : toEntry(entry, namespace)
    })
  }

  async range(namespace: Namespace, options: TransactRangeOptions): Promise<Entry<unknown>[]> {
    this.#refuseIfOver()
    rejectUnknownOptions(options, knownOptions.transactRange)
    const { limit = 0, reverse = false } = options
    if (options.limit !== undefined) parseCount(limit, 'limit', 1)
    const range = namespace.range(options)
    const hidesReserved = namespace.hidesReserved(range)
    const own = new Map(
      [...this.#written].filter(([name]) => isWithin(name, range) && !(hidesReserved && reservedRangeOf(name) !== null))
    )
    // Reads more entries, because this transaction may have deleted some of them.
    const asked = limit === 0 ? 0 : limit + own.size
    const { revision, entries } = await this.#reading(toBinaryString(range.from), at => {
      const { timeout, signal = null } = this.#attempts.options
      const terms = {
        limit: asked,
        reverse,
        hidesReserved,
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
    for (const part of namespace.split(observed)) this.#ranges.push({ ...part, revision })
    for (const { key, modRevision } of entries) this.#read.set(key, modRevision)
    const left = entries.filter(({ key }) => !own.has(key))
    const added = [...own].flatMap(([name, written]) => writtenEntry(name, written) ?? [])
    const all = [...left, ...added].toSorted((a, b) => (a.key < b.key ? -1 : 1))
    if (reverse) all.reverse()
    return (limit === 0 ? all : all.slice(0, limit)).map(entry => toEntry(entry, namespace))
  }

  put(namespace: Namespace, key: Key, value: unknown, options: LeaseOptions): void {
    this.#refuseIfOver()
    rejectUnknownOptions(options, knownOptions.lease)
    leaseOf(options)
    this.#write(namespace.toWrittenKey(key), { value: namespace.value(value), options })
  }

  delete(namespace: Namespace, key: Key): void {
    this.#refuseIfOver()
    this.#write(namespace.toStoredKey(key), { value: null, options: {} })
  }

  /** A write that exceeds the limit is kept, so that the commit fails even if the function catches the error. */
  #write(key: Uint8Array, written: Written): void {
    const name = toBinaryString(key)
    const before = this.#written.get(name)
    this.#written.set(name, written)
    this.#bytes += (written.value?.length ?? 0) + (before === undefined ? key.length : -(before.value?.length ?? 0))
    checkTxnSize(this.#bytes)
  }

  /**
   * Adds an operation to the commit. Reads of this transaction do not see its effect. Only the first operation for a
   * key counts. @throws StrettoError BAD_REQUEST, TOO_LARGE
   */
  include(namespace: Namespace, key: Key, operation: Op): void {
    this.#refuseIfOver()
    const name = toBinaryString(namespace.toStoredKey(key))
    if (this.#included.has(name)) return
    const packed = operation.pack(namespace, txnDepthMax - 1)
    this.#included.set(name, { pack: () => packed, read: () => null })
    checkTxnSize((this.#bytes += leastBytesOf(packed)))
  }

  /** False after a conflict with another write. */
  async commit(fencing: FencingRef | undefined): Promise<boolean> {
    this.over = true
    if (this.#written.size + this.#included.size === 0) return true
    const onTrue = [...this.#included.values()]
    for (const [name, { value, options }] of this.#written) {
      onTrue.push(value === null ? op.delete(fromBinaryString(name)) : op.put(fromBinaryString(name), value, options))
    }
    const parts = { compares: this.#compares(), onTrue, onFalse: [] }
    const { succeeded } = await this.#client.attempt((): Promise<{ readonly succeeded: boolean }> => {
      return sendTxn(this.#client, rawNamespace, parts, { ...this.#attempts.options, fencing })
    })
    return succeeded
  }

  #compares(): Comparison[] {
    const keys = [...this.#read].map(([name, modRevision]) => {
      return new Comparison(() => compareOf({ from: fromBinaryString(name), to: undefined }, 'eq', modRevision))
    })
    const ranges = this.#ranges.map(({ from, to, revision }) => {
      return new Comparison(() => compareOf({ from, to }, 'lt', revision + 1))
    })
    return [...keys, ...ranges]
  }

  /** Runs a read at the revision of the first one. */
  async #reading<T extends { readonly revision: number }>(
    key: string,
    ask: (atRevision: number) => Promise<T>
  ): Promise<T> {
    try {
      if (this.#revision !== null) return await ask(await this.#revision)
      this.firstRead = key
      const first = this.#attempts.queueBehindOthers(key)?.then(() => ask(0)) ?? ask(0)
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

function compareOf(
  place: { readonly from: Uint8Array; readonly to: Uint8Array | null | undefined },
  relation: 'eq' | 'lt',
  operand: number
) {
  return { target: 'modRevision', relation, ...place, operand } as const
}

function toEntry(entry: RawEntry, namespace: Namespace): Entry<unknown> {
  const key = fromBinaryString(entry.key)
  const text = namespace.toUserKey(key)
  try {
    return withKeyBytes({ ...entry, key: text, value: namespace.decode(entry.value, text) }, key, namespace)
  } catch (cause) {
    refuseInput((cause as Error).message, { cause })
  }
}

function writtenEntry(key: string, { value }: Written): RawEntry | null {
  return value === null ? null : { key, value, createRevision: 0, modRevision: 0, version: 0, leaseId: 0 }
}

function isWithin(name: string, { from, to }: KeyRange): boolean {
  return name >= toBinaryString(from) && (to === null || name < toBinaryString(to))
}

/** The part of a range that a read with a limit has covered. */
function observedRange({ from, to }: KeyRange, last: string, reverse: boolean): KeyRange {
  return reverse ? { from: fromBinaryString(last), to } : { from, to: boundAfter(fromBinaryString(last)) }
}
