// Takes the locks of a client out of a range that it deletes, because deleting one would admit its next holder.
import { compareBytes, equalBytes } from '../../base/bytes.ts'
import type { KeyRange } from '../../protocol/kv/fields.ts'
import { type HiddenRange, reservedRangeOf } from '../values/reserved-keys.ts'

/** A range that begins or ends within a lock names it on purpose, and still deletes it. */
export function splitAroundLocks(range: KeyRange, heldKeys: readonly Uint8Array[]): KeyRange[] {
  const locks = heldKeys.flatMap(key => {
    const lock = reservedRangeOf(key)
    // The locks of a worker lie inside the range of its queue, and are deleted with it.
    return lock && !reservedRangeOf(key.subarray(lock.from.length)) ? [lock] : []
  })
  const parts: KeyRange[] = []
  let last: HiddenRange | undefined
  for (const lock of locks.sort((one, other) => compareBytes(one.from, other.from))) {
    if (compareBytes(lock.from, range.from) <= 0 || (range.to !== null && compareBytes(range.to, lock.to) <= 0))
      continue
    // A command has few ranges, so one gap covers all locks of a kind in one namespace.
    if (!last || !equalBytes(kindOf(last), kindOf(lock))) parts.push({ from: last?.to ?? range.from, to: lock.from })
    last = lock
  }
  return [...parts, { from: last?.to ?? range.from, to: range.to }]
}

/** The namespace and the kind, without the name. */
function kindOf({ from }: HiddenRange): Uint8Array {
  return from.subarray(0, from.lastIndexOf(0, -2))
}
