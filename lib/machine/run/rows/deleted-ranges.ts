// Lets scans skip the rows that uncommitted rules have deleted.
//
// A work queue or an order book takes the first row of a table again and again. If each scan stepped over all rows that
// were taken before, the cost would be quadratic. So a scan records each long run of deletions, and later scans jump
// over it. A recorded range holds no row: every key that may exist again splits its range.
import { EmptyRanges } from '../../../storage/rows/empty-ranges.ts'
import type { StoredRange } from './keys.ts'
import type { RowChange, StoredRow } from './stored-rows.ts'

/** Returns the rows and the deletions of a range, in the order of the scan. */
type ChangeScan = (range: StoredRange) => Iterable<RowChange>

/** A jump begins a new scan, which costs about as much as this many steps. */
const deletionsMin = 8

/** The ranges in which scans have found only deletions. */
export class DeletedRanges {
  /** Rows do not change during a scan, so created keys need not be kept for the scans in progress. */
  readonly #ranges = new EmptyRanges({ createdKeysKept: 1 })
  /** This count serves as the revision of the ranges, so that those in use are kept. */
  #additions = 0

  onCreated(key: string): void {
    this.#ranges.created(key, 0)
  }

  /** Yields the rows among the changes. */
  *scan(changesOf: ChangeScan, range: StoredRange, reverse: boolean): Generator<StoredRow, void> {
    let lastKey: string | null = null
    let deletions = 0
    for (let rest: StoredRange | null = range; rest !== null; ) {
      const changes = changesOf(rest)
      rest = null
      for (const change of changes) {
        if (isRow(change)) {
          if (deletions >= deletionsMin) this.#addGap(range, reverse, lastKey, change.key)
          deletions = 0
          lastKey = change.key
          yield change
          continue
        }
        const known = this.#ranges.find(change.key, this.#additions)
        deletions += known === undefined ? 1 : deletionsMin
        if (known === undefined) continue
        rest = reverse ? { from: range.from, to: known.from } : { from: known.to, to: range.to }
        break
      }
    }
    if (deletions >= deletionsMin) this.#addGap(range, reverse, lastKey, null)
  }

  /** Records the keys between two consecutive rows of a scan. Null stands for an end of its range. */
  #addGap({ from, to }: StoredRange, reverse: boolean, earlier: string | null, later: string | null): void {
    const [below, above] = reverse ? [later, earlier] : [earlier, later]
    this.#additions++
    this.#ranges.add(below === null ? from : `${below}\0`, above ?? to, this.#additions)
  }
}

function isRow(change: RowChange): change is StoredRow {
  return change.value !== null
}
