// The quotas and their use: a small part of the state that is always in memory, and one row on disk.
//
// Every write below the prefix of a quota changes its use. The keys of a lock, semaphore or election also count by its
// name, as they do for permissions; otherwise a user could exceed the quota of its only prefix with them. The keys that
// exist when the quota is set are counted in steps, in their order: by that command, and by the expiry records that
// follow it (`commands/quotas.ts`). So all replicas have counted the same keys at the same record.

import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import {
  packQuotaState,
  type QuotaState,
  type QuotaUnit,
  quotaUnits,
  readQuotaState
} from '../../../protocol/kv/quotas.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import { queueOf } from '../auth/key-ranges.ts'
import { movesJobs, overdraftLimit, overdraftVersion, type SizeChange } from './overdraft.ts'

export interface Quota {
  readonly prefix: string
  bytesMax: number | null
  keysMax: number | null
  bytes: number
  keys: number
  /** Keys from this one on are not counted yet; null if all are. */
  uncountedFrom: string | null
  /** The use when the limits were set, on which the overdraft depends. Absent if that was before machine version 4. */
  useWhenSet?: Use
}

type Use = Record<QuotaUnit, number>

/** The use by some keys of a quota. */
export interface KeyCount {
  readonly bytes: number
  readonly keys: number
  /** The first key behind them; null if the quota has no more. */
  readonly next: string | null
}

/** What a write would exceed: the answer to its client. */
type Excess = readonly [readonly [prefix: Uint8Array, unit: number, use: number, limit: number]]

/** The replicated quotas, and the bytes and keys that count against each. */
export class QuotaTable {
  readonly #quotas = new Map<string, Quota>()
  /** Ascending, without repetition: a key is looked up once for each of them. */
  #prefixLengths: readonly number[] = []
  /** There has been a quota, so that the row on disk exists. */
  #wasUsed = false

  get count(): number {
    return this.#quotas.size
  }

  /** The first quota whose keys are not all counted; null if there is none. */
  uncounted: Quota | null = null

  /** In the order in which they were first set. */
  get states(): readonly QuotaState[] {
    return [...this.#quotas.values()].map(stateOf)
  }

  /** Keeps the use of a quota that exists. */
  set(prefix: string, bytesMax: number | null, keysMax: number | null, version: number): void {
    const known = this.#quotas.get(prefix) ?? { prefix, bytes: 0, keys: 0, uncountedFrom: '' }
    const quota = Object.assign(known, { bytesMax, keysMax })
    this.#quotas.set(prefix, quota)
    noteUse(quota, version)
    this.#changed()
  }

  has(prefix: string): boolean {
    return this.#quotas.has(prefix)
  }

  /** Deletes the quota of a prefix. Returns false if there is none. */
  delete(prefix: string): boolean {
    const existed = this.#quotas.delete(prefix)
    this.#changed()
    return existed
  }

  /** Adds the next keys of the quota `uncounted`. */
  addCounted({ bytes, keys, next }: KeyCount, version: number): void {
    const quota = this.uncounted!
    quota.bytes += bytes
    quota.keys += keys
    quota.uncountedFrom = next
    noteUse(quota, version)
    this.#changed()
  }

  /** Counts the keys from the beginning, for each quota that can contain a key with this prefix. */
  countAgain(prefix = ''): void {
    for (const quota of this.#quotas.values()) {
      const overlaps = quota.prefix.startsWith(prefix) || prefix.startsWith(quota.prefix)
      if (overlaps) Object.assign(quota, { bytes: 0, keys: 0, uncountedFrom: '' })
    }
    this.#changed()
  }

  /**
   * What the changes of one command would exceed; null if they fit. What does not grow always fits, and a command that
   * grows only by moving jobs may use the overdraft.
   */
  excessOf(changes: readonly SizeChange[], version: number): Excess | null {
    const growth = new Map<Quota, { readonly added: Use; readonly byMoves: Use }>()
    for (const change of changes) {
      this.#visit(change.key, quota => {
        const sums = growth.get(quota) ?? { added: { bytes: 0, keys: 0 }, byMoves: { bytes: 0, keys: 0 } }
        growth.set(quota, sums)
        sums.added.bytes += bytesOf(change)
        sums.added.keys += keysOf(change)
        if (version < overdraftVersion || !movesJobs(change)) return
        sums.byMoves.bytes += Math.max(0, bytesOf(change))
        sums.byMoves.keys += Math.max(0, keysOf(change))
      })
    }
    for (const [quota, { added, byMoves }] of growth) {
      if (quota.uncountedFrom !== null) continue
      for (const [at, unit] of quotaUnits.entries()) {
        const limit = unit === 'bytes' ? quota.bytesMax : quota.keysMax
        const use = quota[unit] + added[unit]
        if (limit === null || added[unit] <= 0 || use <= limit) continue
        if (added[unit] <= byMoves[unit] && use <= overdraftLimit(unit, limit, quota.useWhenSet?.[unit] ?? 0)) continue
        return [[keyBytes(quota.prefix), at + 1, use, limit]]
      }
    }
    return null
  }

  /** Call it for each change that is stored. */
  record(change: SizeChange): void {
    this.#visit(change.key, quota => {
      if (quota.uncountedFrom !== null && change.key >= quota.uncountedFrom) return
      // A state from an earlier release has not counted some keys by name, and these may be deleted now.
      quota.bytes = Math.max(0, quota.bytes + bytesOf(change))
      quota.keys = Math.max(0, quota.keys + keysOf(change))
    })
  }

  /** For the row on disk; null if there has never been a quota. */
  pack(): MsgpackValue {
    if (!this.#wasUsed) return null
    const quotas = [...this.#quotas.values()].map(quota => {
      const { uncountedFrom, useWhenSet } = quota
      const fields = [packQuotaState(stateOf(quota)), uncountedFrom === null ? null : keyBytes(uncountedFrom)]
      return useWhenSet === undefined ? fields : [...fields, useWhenSet.bytes, useWhenSet.keys]
    })
    return [quotas]
  }

  /** Fills an empty table. @throws StrettoError BAD_REQUEST if the value was not written by `pack` */
  load(value: MsgpackValue): void {
    const [quotas] = value as readonly [readonly (readonly [MsgpackValue, Uint8Array | null, number?, number?])[]]
    for (const [state, uncountedFrom, bytes, keys = 0] of quotas) {
      const { prefix, isCounting, ...rest } = readQuotaState(state)
      const text = keyText(prefix)
      const quota = { ...rest, prefix: text, uncountedFrom: isCounting ? keyText(uncountedFrom!) : null }
      this.#quotas.set(text, bytes === undefined ? quota : { ...quota, useWhenSet: { bytes, keys } })
    }
    this.#changed()
  }

  /** Calls `visit` once for each quota that `isWithinQuota` finds for the key. */
  #visit(key: string, visit: (quota: Quota) => void): void {
    this.#visitPrefixes(key, 0, visit)
    const queue = queueOf(key)
    // Only the empty prefix is one of both the key and the name.
    if (queue !== null) this.#visitPrefixes(queue.name, 1, visit)
  }

  #visitPrefixes(text: string, lengthMin: number, visit: (quota: Quota) => void): void {
    for (const length of this.#prefixLengths) {
      if (length < lengthMin) continue
      if (length > text.length) return
      const quota = this.#quotas.get(text.slice(0, length))
      if (quota !== undefined) visit(quota)
    }
  }

  #changed(): void {
    const quotas = [...this.#quotas.values()]
    this.#wasUsed = true
    this.#prefixLengths = [...new Set(quotas.map(({ prefix }) => prefix.length))].toSorted((a, b) => a - b)
    this.uncounted = quotas.find(({ uncountedFrom }) => uncountedFrom !== null) ?? null
  }
}

/** True if the key counts for the quota of this prefix. */
export function isWithinQuota(key: string, prefix: string): boolean {
  return key.startsWith(prefix) || queueOf(key)?.name.startsWith(prefix) === true
}

function stateOf({ prefix, bytesMax, keysMax, bytes, keys, uncountedFrom }: Quota): QuotaState {
  return { prefix: keyBytes(prefix), bytesMax, keysMax, bytes, keys, isCounting: uncountedFrom !== null }
}

/** Earlier releases do not note it, so all replicas begin to do so at the same record. */
function noteUse(quota: Quota, version: number): void {
  if (version >= overdraftVersion) quota.useWhenSet = { bytes: quota.bytes, keys: quota.keys }
}

function bytesOf({ key, before, after }: SizeChange): number {
  return (after === null ? 0 : key.length + after) - (before === null ? 0 : key.length + before)
}

function keysOf({ before, after }: SizeChange): number {
  return Number(after !== null) - Number(before !== null)
}
