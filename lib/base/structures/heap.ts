// A binary heap: the first of many items, without an order of the others.

/** A priority queue that adds an item, or removes the first one, in logarithmic time. */
export class Heap<Item> {
  readonly #isBefore: (a: Item, b: Item) => boolean
  #items: Item[] = []

  constructor(isBefore: (a: Item, b: Item) => boolean) {
    this.#isBefore = isBefore
  }

  get size(): number {
    return this.#items.length
  }

  get first(): Item | undefined {
    return this.#items[0]
  }

  push(item: Item): void {
    const items = this.#items
    const isBefore = this.#isBefore
    let at = items.length
    items.push(item)
    while (at > 0) {
      const above = (at - 1) >> 1
      if (!isBefore(item, items[above]!)) break
      items[at] = items[above]!
      at = above
    }
    items[at] = item
  }

  /** Removes the first item, and returns it. */
  pop(): Item | undefined {
    const items = this.#items
    const isBefore = this.#isBefore
    const first = items[0]
    const last = items.pop()
    if (items.length === 0 || last === undefined) return first
    let at = 0
    for (;;) {
      let below = 2 * at + 1
      if (below >= items.length) break
      if (below + 1 < items.length && isBefore(items[below + 1]!, items[below]!)) below++
      if (!isBefore(items[below]!, last)) break
      items[at] = items[below]!
      at = below
    }
    items[at] = last
    return first
  }

  /** Removes all other items. */
  keep(isKept: (item: Item) => boolean): void {
    // What is in order is a heap.
    this.#items = this.#items.filter(isKept).toSorted((a, b) => (this.#isBefore(a, b) ? -1 : 1))
  }
}
