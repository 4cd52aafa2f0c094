// Gives equal strings and BigInts of a loaded state one copy. The saved objects may have shared them, and a copy for
// each occurrence could multiply the memory of the state.

/** Values that are made to collide stay copies, so that they cannot slow a load down. */
const probesMax = 32

/** A hash table with linear probing. Unlike a Map, it needs only 8 bytes of heap for each value. */
export class SharedValues {
  readonly #bytes: DataView
  readonly #values: unknown[] = []
  /** Each slot has a hash, which is never 0, and the position of its value. */
  #slots = new Int32Array(64)

  constructor(bytes: Uint8Array) {
    this.#bytes = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  }

  /** Returns the first copy of the value that is saved in this range of the bytes. */
  share(value: string | bigint, from: number, to: number): unknown {
    let hash = 0
    let at = from
    for (; at + 4 <= to; at += 4) hash = mix(hash, this.#bytes.getInt32(at, true))
    for (; at < to; at++) hash = mix(hash, this.#bytes.getUint8(at))
    const first = this.#values[this.#positionOf(mix(hash, to - from) | 1, this.#values.length)]
    if (first !== undefined) return first === value ? first : value
    if (4 * this.#values.push(value) > this.#slots.length) {
      const full = this.#slots
      this.#slots = new Int32Array(2 * full.length)
      for (let slot = 0; slot < full.length; slot += 2)
        if (full[slot] !== 0) this.#positionOf(full[slot]!, full[slot + 1]!)
    }
    return value
  }

  /** A new hash gets the position `next`. */
  #positionOf(hash: number, next: number): number {
    const slots = this.#slots
    for (let probe = 0; probe < probesMax; probe++) {
      const slot = (hash + 2 * probe) & (slots.length - 2)
      if (slots[slot] === hash) return slots[slot + 1]!
      if (slots[slot] !== 0) continue
      slots[slot] = hash
      return (slots[slot + 1] = next)
    }
    return next
  }
}

function mix(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e3779b1)
  return product ^ (product >>> 15)
}
