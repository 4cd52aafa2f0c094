// The keys of a mirror in the order of the store. They are kept in chunks, because in one array each insertion or
// deletion would move all later keys.

const chunkLengthMax = 512

/** A sorted set of keys, which may change during an iteration. */
export class SortedKeys {
  /** No chunk is empty. */
  readonly #chunks: string[][] = []

  /** The set must not have the key. */
  add(key: string): void {
    const [index, at] = this.#find(key)
    const chunk = (this.#chunks[index] ??= [])
    chunk.splice(at, 0, key)
    if (chunk.length > chunkLengthMax) this.#chunks.splice(index + 1, 0, chunk.splice(chunkLengthMax / 2))
  }

  /** The set must have the key. */
  delete(key: string): void {
    const [index, at] = this.#find(key)
    const chunk = this.#chunks[index]!
    chunk.splice(at, 1)
    if (chunk.length === 0) this.#chunks.splice(index, 1)
  }

  /** Yields the keys from `first` on. Each step yields the key that follows the previous one at that moment. */
  *from(first: string): Generator<string, undefined> {
    let [index, at] = this.#find(first)
    for (;;) {
      const key = this.#chunks[index]?.[at]
      if (key === undefined) return
      yield key
      const chunk = this.#chunks[index]
      if (chunk?.[at] !== key || ++at === chunk.length) [index, at] = this.#find(`${key}\0`)
    }
  }

  /** The position of the first key that is not before `key`, or else the end of the last chunk. */
  #find(key: string): [index: number, at: number] {
    const index = lowerBound(this.#chunks.length - 1, each => this.#chunks[each]!.at(-1)!, key)
    const chunk = this.#chunks[index] ?? []
    return [index, lowerBound(chunk.length, at => chunk[at]!, key)]
  }
}

/** How many of `count` sorted keys are before `key`. */
function lowerBound(count: number, keyAt: (at: number) => string, key: string): number {
  let low = 0
  let high = count
  // Looks at the last one first: the current entries arrive in order.
  let at = high - 1
  while (low < high) {
    if (isBefore(keyAt(at), key)) low = at + 1
    else high = at
    at = (low + high) >>> 1
  }
  return low
}

/** Code points have the order of their bytes in UTF-8, unlike the code units that `<` compares. */
function isBefore(a: string, b: string): boolean {
  let at = 0
  while (at < a.length && a.charCodeAt(at) === b.charCodeAt(at)) at++
  return (a.codePointAt(at) ?? -1) < (b.codePointAt(at) ?? -1)
}
