// A queue whose operations take constant time at any length. An array moves or copies its items for each `shift`.

/** A power of two, as each later number of slots. */
const slotsMin = 4
/** An empty queue with more slots than this gives them back. */
const keptSlotsMax = 1_024

/** A first-in, first-out queue. */
export class Queue<Item> {
  /** A ring: the items begin at `#first`, and continue at slot 0 after the last slot. */
  #slots = slots<Item>(slotsMin)
  #first = 0
  #length = 0

  get length(): number {
    return this.#length
  }

  get last(): Item | undefined {
    return this.#slots[this.#slotOf(this.#length - 1)]
  }

  push(item: Item): void {
    if (this.#length === this.#slots.length) this.#double()
    this.#slots[this.#slotOf(this.#length++)] = item
  }

  /** Removes the first item. */
  shift(): Item | undefined {
    if (this.#length === 0) return undefined
    const item = this.#slots[this.#first]
    this.#slots[this.#first] = undefined
    this.#first = this.#slotOf(1)
    if (--this.#length === 0 && this.#slots.length > keptSlotsMax) this.clear()
    return item
  }

  /** Removes the last item. */
  pop(): Item | undefined {
    if (this.#length === 0) return undefined
    const { last } = this
    this.#slots[this.#slotOf(--this.#length)] = undefined
    return last
  }

  clear(): void {
    this.#slots = slots(slotsMin)
    this.#first = 0
    this.#length = 0
  }

  #slotOf(at: number): number {
    return (this.#first + at) & (this.#slots.length - 1)
  }

  #double(): void {
    const before = this.#slots
    this.#slots = [...before.slice(this.#first), ...before.slice(0, this.#first), ...slots<Item>(before.length)]
    this.#first = 0
  }
}

function slots<Item>(count: number): (Item | undefined)[] {
  return Array.from<undefined>({ length: count })
}
