// The final check of the workload `quiet`: a store must have counted each transaction once, and kept its index right.
import { type Lot, lotCount } from './application.ts'

/**
 * Describes the first fault, or returns null. It compares lot by lot, because in a total a repeated transaction could
 * hide a lost one.
 *
 * @param indexed - All lots, as the index returns them.
 * @param bids - The id of the lot of each acknowledged transaction.
 */
export function findFault(indexed: readonly Lot[], bids: readonly string[]): string | null {
  const expected = new Map(indexed.map(({ id }) => [id, 0]))
  if (indexed.length !== lotCount || expected.size !== lotCount)
    return `the index has ${indexed.length} entries for ${expected.size} of ${lotCount} lots`
  const misplaced = indexed.find((lot, at) => at > 0 && lot.price > indexed[at - 1]!.price)
  if (misplaced !== undefined) return `the index is out of order at ${misplaced.id}`
  for (const id of bids) expected.set(id, (expected.get(id) ?? 0) + 1)
  const wrong = indexed.find(lot => lot.bids !== expected.get(lot.id))
  return wrong === undefined ? null : `${wrong.id} has ${wrong.bids} bids instead of ${expected.get(wrong.id)}`
}
