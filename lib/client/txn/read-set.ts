// What a run of a transaction has read, with the comparisons that hold for as long as none of it changes.
//
// A key enters the set only together with its comparisons, and `toComparisons` asserts that none is missing. A commit
// without one of them would be applied although its function has decided on an outdated value.
import { AssertionError } from '../../base/assert.ts'
import type { PackedComparison } from '../../protocol/kv/commands.ts'
import type { KeyRead } from '../contention/key-read.ts'
import type { RawEntry } from '../store-requests.ts'

/** The reads of one run. Keys have their full names, with one character for each byte. */
export class ReadSet {
  readonly #keys: Map<string, KeyRead>
  readonly #comparisons: PackedComparison[]

  /** @param original - The new set begins as a copy of it. */
  constructor(original?: ReadSet) {
    this.#keys = new Map(original && original.#keys)
    this.#comparisons = original ? [...original.#comparisons] : []
  }

  get keys(): Iterable<KeyRead> {
    return this.#keys.values()
  }

  get comparisonCount(): number {
    return this.#comparisons.length
  }

  /** Returns null for an absent key, and undefined for one that has not been read. */
  entryOf(key: string): RawEntry | null | undefined {
    return this.#keys.get(key)?.entry
  }

  /** All reads have one revision, so the repeated read of a key adds nothing. */
  addKeys(reads: readonly KeyRead[]): void {
    for (const read of reads) {
      if (this.#keys.has(read.key)) continue
      this.#keys.set(read.key, read)
      this.#comparisons.push(...read.comparisons)
    }
  }

  /** @param comparisons - They hold while no key of the range is added or changed. */
  addRange(reads: readonly KeyRead[], comparisons: readonly PackedComparison[]): void {
    this.addKeys(reads)
    this.#comparisons.push(...comparisons)
  }

  toComparisons(): readonly PackedComparison[] {
    // `assert` would add its formatting of values to the bundle for web pages.
    for (const { comparisons } of this.#keys.values())
      if (!comparisons.some(fixesValue)) throw new AssertionError('a commit compares each key that its run has read')
    return this.#comparisons
  }

  /** Returns a key that has changed since an earlier run has read it. */
  changedSince(earlier: ReadSet): string | undefined {
    for (const { key, entry } of this.#keys.values()) {
      const before = earlier.entryOf(key)
      const isSame = before?.modRevision === entry?.modRevision && entry?.modRevision !== 0
      if (!isSame && before !== undefined) return key
    }
    return undefined
  }
}

function fixesValue({ target, relation }: PackedComparison): boolean {
  return relation === 'eq' && (target === 'modRevision' || target === 'value')
}
