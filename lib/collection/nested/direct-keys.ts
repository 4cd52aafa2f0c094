// The keys of a collection with `nested: false`. Nodes leave nested keys out of its indexes and counts, but know
// nothing of the option in other calls. So the client drops them from what it reads, and deletes a range key by key.

import type { NestedKeys } from '../../client/txn/delete-range.ts'
import { endOfPrefix, fromBinaryString, toBinaryString } from '../../client/values/encoding.ts'
import type { HiddenRangeOf } from '../../client/values/reserved-keys.ts'
import { restAfter } from '../definition/pattern.ts'
import { deleteDirectKeys } from './delete-direct-keys.ts'

/** Returns the function that finds the keys below one record, such as all that begin with `users/1/`. */
export function nestedRangesOf(recordPattern: readonly Uint8Array[]): NestedKeys {
  const parts = recordPattern.map(toBinaryString)
  const rangeOf: HiddenRangeOf = key => {
    const text = typeof key === 'string' ? key : toBinaryString(key)
    const rest = restAfter(parts, text)
    if (!rest?.includes('/')) return null
    const from = fromBinaryString(text.slice(0, text.length - rest.length + rest.indexOf('/') + 1))
    return { from, to: endOfPrefix(from)! }
  }
  return Object.assign(rangeOf, { recordPattern, deleteDirectKeys })
}
