// Decides which keys a watch follows: a range without the keys of indexes, or what a query of an index has observed.
import { StrettoError } from '../../../base/errors.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { WatchQuery } from '../../../protocol/kv/watches.ts'
import type { Caller } from '../../../protocol/record.ts'
import type { TextRange } from '../auth/key-ranges.ts'
import { guardRange, type ReadGuard } from '../auth/read-guard.ts'
import { textRangeOf } from '../auth/rights.ts'
import { observedKeys, readObservation } from '../indexes/observation.ts'
import type { StateTable } from '../table/state-table.ts'

export interface WatchedKeys extends TextRange {
  /** Further keys, which are outside the range. */
  readonly keys: readonly string[]
  /** Keys can become hidden while a watch runs, so its range does not end before them. */
  readonly hides: (key: string) => boolean
  /** Says why the watch may not begin or continue. */
  readonly guard: ReadGuard
}

/** @throws StrettoError BAD_REQUEST */
export function watchedKeysOf(table: StateTable, request: WatchQuery, caller: Caller | null): WatchedKeys {
  const { indexes } = table
  const range = textRangeOf(request)
  const guard = guardRange(table, range, caller)
  if (request.observed === undefined) return { ...range, keys: [], hides: key => indexes.hides(key), guard }
  const observation = readObservation(request.observed.observation)
  const entries = (): TextRange | null => observedKeys(indexes, range, observation)
  return {
    ...(entries() ?? range),
    keys: request.observed.keys.map(key => range.from + keyText(key)).filter(key => !indexes.hides(key)),
    hides: () => false,
    guard: () =>
      guard() ??
      (entries() === null ? new StrettoError('CONDITION_FAILED', 'the index is not ready on this node') : null)
  }
}
