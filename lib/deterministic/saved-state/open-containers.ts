// The stack of the writer and the reader. A linked list opens a container for each entry, and an object for each of
// them would need more heap than the list does. So the stack lies outside of the heap.

/** A stack of numbers with up to 32 bits. */
export class CountStack {
  items = new Uint32Array(16)
  length = 0

  push(count: number): this {
    if (this.length === this.items.length) {
      const full = this.items
      this.items = new Uint32Array(2 * full.length)
      this.items.set(full)
    }
    this.items[this.length++] = count
    return this
  }

  pop(): number {
    return this.items[--this.length]!
  }
}

/** The containers whose items are being written or read. The fields describe the innermost one. */
export class OpenContainers {
  kind = 0
  /** The number of its object in the saved state. */
  number = 0
  size = 0
  /** The number of its items that have been begun. */
  begun = 0
  /** The writer and the reader each keep one further number. */
  note = 0
  readonly #outer = new CountStack()

  get isEmpty(): boolean {
    return this.#outer.length === 0
  }

  push(kind: number, number: number, size: number, note: number): void {
    this.#outer.push(this.note).push(this.begun).push(this.size).push(this.number).push(this.kind)
    this.kind = kind
    this.number = number
    this.size = size
    this.begun = 0
    this.note = note
  }

  pop(): void {
    this.kind = this.#outer.pop()
    this.number = this.#outer.pop()
    this.size = this.#outer.pop()
    this.begun = this.#outer.pop()
    this.note = this.#outer.pop()
  }
}
