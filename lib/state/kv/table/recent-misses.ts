// Remembers which keys the row cache has missed lately, with one bit for each, like the doorkeeper of TinyLFU.
import { hashOf } from './cache-segments.ts'

/** A Bloom filter that starts anew when an eighth of its bits are set, so that it mistakes few keys for known ones. */
export class RecentMisses {
  readonly #bits: Uint8Array
  #count = 0

  /** @param bytes - Its size, which is also the number of keys that it remembers. */
  constructor(bytes: number) {
    this.#bits = new Uint8Array(Math.max(1, bytes))
  }

  /** Notes a miss, and returns true if the key has probably had one before. */
  note(key: string): boolean {
    const hash = hashOf(key)
    const at = (hash >>> 3) % this.#bits.length
    const bit = 1 << (hash & 7)
    if ((this.#bits[at]! & bit) !== 0) return true
    if (++this.#count % this.#bits.length === 0) this.#bits.fill(0)
    this.#bits[at]! |= bit
    return false
  }
}
