// What a query has seen of an index: msgpack [id of the index, from, to, revision, number of entries].
//
// An entry is written only when it is added. So a range is unchanged exactly if it has as many entries as before, and
// none of them is newer. Transactions check that without the history, in which replicas differ.
//
// An observation comes back from a client. Its positions lie within whichever namespace the request names, so a forged
// one reaches nothing that its user may not read.
import { endOfTextPrefix, isBytes } from '../../../base/bytes.ts'
import { malformedError, readList, readNumber } from '../../../protocol/kv/fields.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import { pack, unpack } from '../../../protocol/msgpack.ts'
import type { TextRange } from '../auth/key-ranges.ts'
import { type BoundedRange, hiddenKind } from './hidden-keys.ts'
import type { IndexTable } from './index-table.ts'

export interface IndexObservation extends BoundedRange {
  readonly id: number
  readonly revision: number
  readonly count: number
}

export function packObservation({ id, from, to, revision, count }: IndexObservation): Uint8Array {
  return pack([id, keyBytes(from), keyBytes(to), revision, count])
}

/** @throws StrettoError BAD_REQUEST */
export function readObservation(bytes: Uint8Array): IndexObservation {
  const fault = 'the observation of an index is malformed'
  const [id, from, to, revision, count] = readList(unpack(bytes), fault)
  if (!isBytes(from) || !isBytes(to) || keyText(from) > keyText(to)) throw malformedError(fault)
  return {
    id: readNumber(id, 'an id', 1),
    from: keyText(from),
    to: keyText(to),
    revision: readNumber(revision, 'a revision', 1),
    count: readNumber(count, 'a count', 0)
  }
}

/**
 * Returns the hidden keys that were observed. Returns null if the index no longer answers queries, or unless `keys`,
 * which permissions are checked for, are exactly one of its namespaces.
 */
export function observedKeys(
  indexes: IndexTable,
  keys: TextRange,
  { id, from, to }: IndexObservation
): BoundedRange | null {
  const index = indexes.withId(id)
  if (index?.state !== 'ready') return null
  if (index.rule.leadingNamespace(keys.from) !== keys.from || keys.to !== endOfTextPrefix(keys.from)) return null
  const prefix = index.prefixOf(hiddenKind.entry, keys.from)
  return { from: prefix + from, to: prefix + to }
}
