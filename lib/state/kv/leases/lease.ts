// A lease: its ttl, its deadline and the keys attached to it.
import sortedBTree from 'sorted-btree'
import type { LeaseId } from '../../../protocol/kv/fields.ts'
import { compareText } from '../../../storage/rows/memtable-keys.ts'
import type { KeyRanges } from '../auth/key-ranges.ts'

/** Deadline of a lease that has ended but still has keys, because it had more than one record may delete. */
export const endedDeadline = 0

type Keys = InstanceType<typeof sortedBTree.default<string, undefined>>

/** One lease in the replicated state. */
export class GrantedLease {
  /**
   * The id. Unless a client chose it, it is 4096 times the index of the granting record, plus the
   * number of the command.
   */
  readonly id: LeaseId
  readonly ttlMs: number
  /** A put with a ttl created the lease; it ends with its last key. */
  readonly bound: boolean
  /** Cluster time in milliseconds after which the lease expires. */
  deadline: number
  /** The number of flushes before it was granted; -1 if one of them may have written a row with its id. */
  unflushedSince = -1
  /** Its part of the checksum over all leases (`lease-table.ts`). */
  hash = 0
  /** Its position in the order of the deadlines (`lease-order.ts`); null if it has been removed. */
  position: object | null = null
  /** Most leases have a single key, which is stored without a tree. */
  #keys: string | Keys | null = null

  constructor(id: LeaseId, ttlMs: number, deadline: number, bound: boolean) {
    this.id = id
    this.ttlMs = ttlMs
    this.deadline = deadline
    this.bound = bound
  }

  get ended(): boolean {
    return this.deadline === endedDeadline
  }

  get keyCount(): number {
    if (this.#keys === null) return 0
    return typeof this.#keys === 'string' ? 1 : this.#keys.size
  }

  has(key: string): boolean {
    const keys = this.#keys
    return keys === null || typeof keys === 'string' ? keys === key : keys.has(key)
  }

  /** The key must not be attached yet. */
  add(key: string): void {
    if (this.#keys === null) {
      this.#keys = key
      return
    }
    if (typeof this.#keys === 'string') {
      const keys = new sortedBTree.default<string, undefined>(undefined, compareText)
      keys.set(this.#keys, undefined)
      this.#keys = keys
    }
    this.#keys.set(key, undefined)
  }

  /** False if the key was not attached. */
  delete(key: string): boolean {
    const keys = this.#keys
    if (keys === null || typeof keys === 'string') {
      if (keys !== key) return false
      this.#keys = null
      return true
    }
    const found = keys.delete(key)
    if (keys.size === 0) this.#keys = null
    return found
  }

  /** The keys after `after` (null: from the first) in order, at most `countMax` keys and `bytesMax` bytes. */
  keysAfter(after: string | null, countMax: number, bytesMax: number): string[] {
    const taken: string[] = []
    let bytes = 0
    let key = this.#next(after)
    while (key !== undefined && taken.length < countMax && bytes + key.length <= bytesMax) {
      taken.push(key)
      bytes += key.length
      key = this.#next(key)
    }
    return taken
  }

  /** Looks up one key for each of the ranges, not each key of the lease. */
  hasOnlyKeysIn(ranges: KeyRanges): boolean {
    let key = this.#firstFrom('')
    while (key !== undefined) {
      const end = ranges.endAfter(key)
      if (end === undefined) return false
      if (end === null) return true
      key = this.#firstFrom(end)
    }
    return true
  }

  /** The first key at or after `from`. */
  #firstFrom(from: string): string | undefined {
    const keys = this.#keys
    if (keys === null) return undefined
    if (typeof keys === 'string') return keys >= from ? keys : undefined
    return keys.getPairOrNextHigher(from)?.[0]
  }

  #next(after: string | null): string | undefined {
    const keys = this.#keys
    if (keys === null) return undefined
    if (typeof keys === 'string') return after === null || keys > after ? keys : undefined
    return after === null ? keys.minKey() : keys.nextHigherKey(after)
  }
}
