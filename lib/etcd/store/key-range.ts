// Ranges of etcd's API: bounds, sorting and filters.
import { compareBytes } from '../../base/bytes.ts'
import { knownError } from '../errors.ts'
import type { KeyValue, RangeRequest } from '../wire/messages.ts'

/** One key, a range, or an empty range. */
export type EtcdKeyRange =
  | { readonly key: Uint8Array }
  | { readonly from: Uint8Array; readonly to?: Uint8Array }
  | { readonly isEmpty: true }

/** Without `rangeEnd` the key alone; a `rangeEnd` of one zero byte means no end. @throws EtcdError */
export function keyRangeOf(key: Uint8Array, rangeEnd: Uint8Array): EtcdKeyRange {
  if (key.length === 0) throw knownError('invalidArgument', 'key is not provided')
  if (rangeEnd.length === 0) return { key }
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { from: key }
  return compareBytes(key, rangeEnd) < 0 ? { from: key, to: rangeEnd } : { isEmpty: true }
}

/** The enum values of etcd's sort order. */
const order = { none: 0, descend: 2 } as const
const target = { key: 0, value: 4 } as const

/**
 * How to read the entries of a range. `needsAll`: the store cannot sort or filter like this, so read
 * everything, and then `arrange`.
 * @throws EtcdError
 */
export function arrangementOf(request: RangeRequest): { readonly reverse: boolean; readonly needsAll: boolean } {
  const { sortOrder, sortTarget } = request
  if (sortOrder < order.none || sortOrder > order.descend || sortTarget < target.key || sortTarget > target.value)
    throw knownError('invalidArgument', 'invalid sort option')
  return {
    reverse: sortTarget === target.key && sortOrder === order.descend,
    needsAll: sortTarget !== target.key || hasFilter(request)
  }
}

/** The entries are returned as they are: their order does not matter where there is only one. */
export function isPlain(request: RangeRequest): boolean {
  return !request.keysOnly && !hasFilter(request)
}

function hasFilter({ minModRevision, maxModRevision, minCreateRevision, maxCreateRevision }: RangeRequest): boolean {
  return minModRevision + maxModRevision + minCreateRevision + maxCreateRevision !== 0
}

/** The entries of a response, and whether a limit has cut them. */
export interface Arranged {
  readonly kvs: readonly KeyValue[]
  readonly more: boolean
}

/** Filters, then sorts, then cuts at the limit. `kvs` are in order of their keys. */
export function arrange(kvs: readonly KeyValue[], request: RangeRequest): Arranged {
  const { limit, keysOnly, sortTarget } = request
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request
  const isWithin = (revision: number, min: number, max: number): boolean => {
    return revision >= min && (max === 0 || revision <= max)
  }
  const kept = kvs.filter(({ modRevision, createRevision }) => {
    return (
      isWithin(modRevision, minModRevision, maxModRevision) &&
      isWithin(createRevision, minCreateRevision, maxCreateRevision)
    )
  })
  if (sortTarget !== target.key) kept.sort(comparisonOf(request))
  const cut = limit > 0 ? kept.slice(0, limit) : kept
  return {
    kvs: keysOnly ? cut.map(kv => ({ ...kv, value: new Uint8Array(0) })) : cut,
    more: cut.length < kept.length
  }
}

/** The order of entries that are in order of their keys already. */
export function comparisonOf({ sortTarget, sortOrder }: RangeRequest): (a: KeyValue, b: KeyValue) => number {
  if (sortTarget === target.key) return () => 0
  const compare = comparisons[sortTarget]!
  return sortOrder === order.descend ? (a, b) => compare(b, a) : compare
}

const comparisons: readonly ((a: KeyValue, b: KeyValue) => number)[] = [
  (a, b) => compareBytes(a.key, b.key),
  (a, b) => a.version - b.version,
  (a, b) => a.createRevision - b.createRevision,
  (a, b) => a.modRevision - b.modRevision,
  (a, b) => compareBytes(a.value, b.value)
]
