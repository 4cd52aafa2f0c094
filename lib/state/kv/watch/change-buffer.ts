// A buffer of the latest revisions, bounded in bytes: watches that lag a little catch up from it without reading the
// history.
import { assertionError } from '../../../base/assert.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import type { StoredEntry } from '../../../protocol/kv/queries.ts'
import { changeKind, costOfChange, packChange } from '../../../protocol/kv/watches.ts'
import { type MsgpackValue, pack } from '../../../protocol/msgpack.ts'
import type { ChangeCause, KeyChange, PreviousEntry, Revision } from '../history/changes.ts'

/** Memory for a change without its key and values, as measured. */
const changeBytes = 600

/** The changes of the latest revisions, without gaps. */
export class ChangeBuffer {
  /** The buffer holds all revisions after this one. */
  floor: number
  /** After this revision the changes include the previous entries. */
  previousFloor: number
  bytes = 0
  #each: PackedRevision[] = []
  /** Position in `#each` of the oldest revision that is still buffered. */
  #first = 0

  constructor(floor: number) {
    this.floor = floor
    this.previousFloor = floor
  }

  /** The newest buffered revision. */
  get last(): number {
    return this.floor + this.#each.length - this.#first
  }

  /** Adds a change. The changes of one revision come one after the other. */
  add(revision: number, cause: ChangeCause, change: KeyChange): void {
    if (revision !== this.last || this.#first === this.#each.length) this.#begin(revision, cause, change)
    else this.#each.at(-1)!.changes.push(change)
    this.bytes += sizeOf(change)
  }

  at(revision: number): PackedRevision {
    return this.#each[this.#first + revision - this.floor - 1]!
  }

  /** Drops the oldest revisions up to `upTo`, inclusive, while the buffer exceeds `bytesMax`. */
  trim(bytesMax: number, upTo: number): void {
    while (this.bytes > bytesMax && this.floor < upTo) {
      for (const change of this.#each[this.#first]!.changes) this.bytes -= sizeOf(change)
      this.#each[this.#first++] = dropped
      this.floor++
    }
    if (this.#first > 64 && 2 * this.#first > this.#each.length) {
      this.#each = this.#each.slice(this.#first)
      this.#first = 0
    }
  }

  #begin(revision: number, cause: ChangeCause, first: KeyChange): void {
    const { last } = this
    if (revision !== last + 1) throw assertionError('every revision has a change', { last, revision })
    this.#each.push(new PackedRevision(revision, cause, [first]))
  }
}

/** Everything counts twice, because the encoded change is kept beside it. */
function sizeOf({ key, value, previous }: KeyChange): number {
  return changeBytes + 2 * (key.length + (value?.length ?? 0) + (previous?.value.length ?? 0))
}

/** A revision whose changes are encoded once for all connections, also for those that lag. */
export class PackedRevision implements Revision {
  readonly revision: number
  readonly cause: ChangeCause
  readonly changes: KeyChange[]
  readonly #packed: (Uint8Array | null)[] = [null, null]

  constructor(revision: number, cause: ChangeCause, changes: KeyChange[]) {
    this.revision = revision
    this.cause = cause
    this.changes = changes
  }

  packed(withPrevious: boolean): Uint8Array {
    const at = withPrevious ? 1 : 0
    return (this.#packed[at] ??= pack(this.changes.map(change => this.#pack(change, withPrevious))))
  }

  packedPart(positions: readonly number[], withPrevious: boolean): Uint8Array {
    return pack(positions.map(position => this.#pack(this.changes[position]!, withPrevious)))
  }

  /** The credit that all changes cost a watch. */
  totalCost(withPrevious: boolean): number {
    let cost = 0
    for (let position = 0; position < this.changes.length; position++) cost += this.cost(position, withPrevious)
    return cost
  }

  /** The credit that a change costs its watch. */
  cost(position: number, withPrevious: boolean): number {
    const { key, value, previous } = this.changes[position]!
    return costOfChange(key.length, value?.length ?? 0, withPrevious ? (previous?.value.length ?? 0) : 0)
  }

  #pack(change: KeyChange, withPrevious: boolean): MsgpackValue {
    const { revision: modRevision, cause } = this
    const { deleted, value, createRevision, version, leaseId, previous: before } = change
    const key = keyBytes(change.key)
    const kind = !deleted ? changeKind.put : cause === 'expired' ? changeKind.expired : changeKind.delete
    const entry = { key, value, createRevision, modRevision, version, leaseId }
    const previous = before == null ? null : entryOf(key, before)
    return packChange({ kind, entry, previous: withPrevious ? previous : undefined })
  }
}

function entryOf(
  key: Uint8Array,
  { value, createRevision, modRevision, version, leaseId }: PreviousEntry
): StoredEntry {
  return { key, value, createRevision, modRevision, version, leaseId }
}

/** Replaces a dropped revision, which the array would otherwise keep alive. */
const dropped = new PackedRevision(0, 'command', [])
