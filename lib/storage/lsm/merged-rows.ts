// Merges several sources of rows into one, in key order. If rows have the same key, only the newest is kept.
import { compareKeys, type RowSource } from './row.ts'

const nothing = Buffer.alloc(0)

/**
 * Merges `sources`, which are ordered newest first. The result includes rows that delete a key.
 * @param shared - All keys begin with the same bytes up to here, which comparisons then skip.
 */
export function mergeRows(sources: readonly RowSource[], reverse: boolean, shared = 0): RowSource {
  if (sources.length < 2) return sources[0] ?? noRows
  const half = sources.length >> 1
  const merge = (part: readonly RowSource[]): RowSource => mergeRows(part, reverse, shared)
  return new MergedRows(merge(sources.slice(0, half)), merge(sources.slice(half)), reverse, shared)
}

const noRows: RowSource = { bytes: nothing, row: 0, next: () => false }

/** The rows of two sources. */
class MergedRows implements RowSource {
  bytes: Buffer = nothing
  row = 0
  readonly #newer: RowSource
  readonly #older: RowSource
  readonly #direction: 1 | -1
  readonly #shared: number
  /**
   * Negative if the newer source has the current row, positive if the older one has. 0 if both have its
   * key, or at the start.
   */
  #order = 0
  #hasNewer = true
  #hasOlder = true

  constructor(newer: RowSource, older: RowSource, reverse: boolean, shared: number) {
    this.#shared = shared
    this.#newer = newer
    this.#older = older
    this.#direction = reverse ? -1 : 1
  }

  next(): boolean {
    const newer = this.#newer
    const older = this.#older
    if (this.#order <= 0) this.#hasNewer = newer.next()
    if (this.#order >= 0) this.#hasOlder = older.next()
    if (this.#hasNewer && this.#hasOlder) {
      this.#order = this.#direction * compareKeys(newer.bytes, newer.row, older.bytes, older.row, this.#shared)
    } else if (this.#hasNewer || this.#hasOlder) this.#order = this.#hasNewer ? -1 : 1
    else return false
    const source = this.#order > 0 ? older : newer
    this.bytes = source.bytes
    this.row = source.row
    return true
  }
}
