// Finds the watches of a key: by the key itself, by each watched prefix of it, and among all other ranges.
import { endOfTextPrefix } from '../bytes.ts'
import { IntervalTree, type KeyInterval } from './interval-tree.ts'

/** A watch has a range, and may have further keys and ranges. None of them overlap. */
interface Watched extends KeyInterval {
  readonly keys?: readonly string[]
  readonly ranges?: readonly KeyInterval[]
}

/** An index from a changed key to the watches that match it. */
export class WatcherIndex<W extends Watched> {
  readonly #keys = new Map<string, Set<W>>()
  /** The prefix watches, by the length of the prefix and then by the prefix. */
  readonly #prefixes = new Map<number, Map<string, Set<W>>>()
  readonly #others = new IntervalTree<W>()

  add(watch: W): void {
    for (const key of watch.keys ?? none) addTo(this.#keys, key, watch)
    for (const range of watch.ranges ?? none) this.#others.add(range, watch)
    if (isKey(watch)) return addTo(this.#keys, watch.from, watch)
    const prefix = prefixOf(watch)
    if (prefix === null) {
      this.#others.add(watch, watch)
      return
    }
    let same = this.#prefixes.get(prefix.length)
    if (same === undefined) this.#prefixes.set(prefix.length, (same = new Map()))
    addTo(same, prefix, watch)
  }

  delete(watch: W): void {
    for (const key of watch.keys ?? none) removeFrom(this.#keys, key, watch)
    for (const range of watch.ranges ?? none) this.#others.delete(range, watch)
    if (isKey(watch)) return removeFrom(this.#keys, watch.from, watch)
    const prefix = prefixOf(watch)
    if (prefix === null) {
      this.#others.delete(watch, watch)
      return
    }
    const same = this.#prefixes.get(prefix.length)
    if (same === undefined) return
    removeFrom(same, prefix, watch)
    if (same.size === 0) this.#prefixes.delete(prefix.length)
  }

  /** Calls `each` once for each watch of the key. */
  find(key: string, each: (watch: W) => void): void {
    for (const watch of this.#keys.get(key) ?? none) each(watch)
    for (const [length, same] of this.#prefixes) {
      if (length > key.length) continue
      for (const watch of same.get(key.slice(0, length)) ?? none) each(watch)
    }
    this.#others.find(key, each)
  }

  has(key: string): boolean {
    let isWatched = false
    this.find(key, () => (isWatched = true))
    return isWatched
  }
}

const none: readonly never[] = []

/** True if the range holds one key alone. */
function isKey({ from, to }: KeyInterval): boolean {
  return to !== null && to.length === from.length + 1 && to.endsWith('\0') && to.startsWith(from)
}

/** The prefix that selects exactly this range; null if there is none. */
function prefixOf({ from, to }: KeyInterval): string | null {
  return to === endOfTextPrefix(from) ? from : null
}

function addTo<W>(sets: Map<string, Set<W>>, name: string, watch: W): void {
  const set = sets.get(name)
  if (set === undefined) sets.set(name, new Set([watch]))
  else set.add(watch)
}

function removeFrom<W>(sets: Map<string, Set<W>>, name: string, watch: W): void {
  const set = sets.get(name)
  if (set === undefined) return
  set.delete(watch)
  if (set.size === 0) sets.delete(name)
}
