// Decides which keys a watch follows: a range without the keys of indexes, or what a query of an index has observed.
import { StrettoError } from '../../../base/errors/errors.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { WatchQuery } from '../../../protocol/kv/watches.ts'
import type { Caller } from '../../../protocol/record.ts'
import type { TextRange } from '../auth/key-ranges.ts'
import { guardRange, type ReadGuard } from '../auth/read-guard.ts'
import { textRangeOf } from '../auth/rights.ts'
import { type IndexObservation, observedKeys, readObservation } from '../indexes/observation.ts'
import type { StateTable } from '../table/state-table.ts'

export interface WatchedKeys extends TextRange {
  /** Further keys, which are outside the range. */
  readonly keys: readonly string[]
  /** Further ranges. No two ranges overlap. */
  readonly ranges: readonly TextRange[]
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
  if (request.observed === undefined) return { ...range, keys: [], ranges: [], hides: key => indexes.hides(key), guard }
  const [first, ...further] = joined(request.observed.observations.map(readObservation))
  const entries = (): TextRange | null => observedKeys(indexes, range, first!)
  return {
    ...(entries() ?? range),
    keys: request.observed.keys.map(key => range.from + keyText(key)).filter(key => !indexes.hides(key)),
    ranges: further.flatMap(observation => observedKeys(indexes, range, observation) ?? []),
    hides: () => false,
    guard: () =>
      guard() ??
      (entries() === null ? new StrettoError('CONDITION_FAILED', 'the index is not ready on this node') : null)
  }
}

/** Joins the ranges that overlap, so that no change is delivered twice. @throws StrettoError BAD_REQUEST */
function joined(observations: readonly IndexObservation[]): IndexObservation[] {
  const disjoint: IndexObservation[] = []
  for (const next of observations.toSorted((a, b) => (a.from < b.from ? -1 : 1))) {
    const last = disjoint.at(-1)
    if (last !== undefined && last.id !== next.id) throw new StrettoError('BAD_REQUEST', 'a watch follows one index')
    if (last === undefined || last.to < next.from) disjoint.push(next)
    else if (last.to < next.to) disjoint[disjoint.length - 1] = { ...last, to: next.to }
  }
  return disjoint
}
