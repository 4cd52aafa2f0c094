// Finds a key that an import has seen before, without keeping the keys in memory.
//
// A Bloom filter says that almost every new key is new. For the rest, a list of all keys gives the exact answer and the
// earlier line. That list goes to a temporary file, which has no name and so disappears with the process.
import { randomUUID } from 'node:crypto'
import { closeSync, openSync, readSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { jsonOfString } from '../../export/exact-json.ts'

/** With these, a full filter takes one in a million new keys for an old one. */
const bitsPerKey = 32
const probes = 12

interface SeenKeysLimits {
  /** A power of two. Each further filter takes four bytes for each of these keys. */
  readonly keysPerFilter: number
  /** The list is written in blocks of this many characters. */
  readonly blockCharacters: number
}

/** The keys of one import with their lines. Call `close` at its end. */
export class SeenKeys {
  readonly #limits: SeenKeysLimits
  readonly #filters: Int32Array[] = []
  /** How many more keys the newest filter takes. */
  #freeKeys = 0
  /** The end of the list. Each item is a line feed, the key as a JSON string, and its line. */
  #items: string[] = []
  #characters = 0
  #file: number | null = null
  readonly #blockSizes: number[] = []

  constructor(limits: SeenKeysLimits = { keysPerFilter: 2 ** 23, blockCharacters: 2 ** 20 }) {
    this.#limits = limits
  }

  /** Returns the earlier line with this key, or adds the key and returns null. */
  add(key: string, line: number): number | null {
    const item = `\n${jsonOfString(key)}`
    const earlier = this.#mark(key) ? this.#find(item) : null
    if (earlier !== null) return earlier
    this.#freeKeys--
    this.#items.push(`${item}${line}`)
    this.#characters += item.length
    if (this.#characters >= this.#limits.blockCharacters) this.#writeBlock()
    return null
  }

  close(): void {
    if (this.#file !== null) closeSync(this.#file)
  }

  /** Adds the key to the newest filter, and returns whether some filter may have had it. */
  #mark(key: string): boolean {
    if (this.#freeKeys === 0) this.#addFilter()
    const [first, step] = [hashOf(key, 0x01000193), hashOf(key, 0x5bd1e995) | 1]
    const newest = this.#filters.at(-1)
    return this.#filters.some(filter => {
      let hasAll = true
      for (let probe = 0; probe < probes; probe++) {
        const bit = (first + probe * step) & (filter.length * 32 - 1)
        hasAll &&= (filter[bit >>> 5]! & (1 << bit)) !== 0
        if (filter === newest) filter[bit >>> 5]! |= 1 << bit
        else if (!hasAll) break
      }
      return hasAll
    })
  }

  /** The first filter is smaller, because most tables are small, and it then fits into the cache of the CPU. */
  #addFilter(): void {
    this.#freeKeys = this.#limits.keysPerFilter / (this.#filters.length === 0 ? 16 : 1)
    this.#filters.push(new Int32Array((this.#freeKeys * bitsPerKey) / 32))
  }

  #find(item: string): number | null {
    for (const block of this.#blocks()) {
      const at = block.indexOf(item)
      if (at === -1) continue
      const start = at + Buffer.byteLength(item)
      return Number.parseInt(block.toString('latin1', start, start + 16), 10)
    }
    return null
  }

  *#blocks(): Generator<Buffer> {
    yield Buffer.from(this.#items.join(''))
    let position = 0
    for (const size of this.#blockSizes) {
      const block = Buffer.allocUnsafe(size)
      position += readSync(this.#file!, block, 0, size, position)
      yield block
    }
  }

  #writeBlock(): void {
    if (this.#file === null) {
      const path = join(tmpdir(), `stretto-keys-${randomUUID()}`)
      this.#file = openSync(path, 'ax+', 0o600)
      rmSync(path)
    }
    const block = Buffer.from(this.#items.join(''))
    writeFileSync(this.#file, block)
    this.#blockSizes.push(block.length)
    this.#items = []
    this.#characters = 0
  }
}

/** Each odd `factor` gives another function. */
function hashOf(text: string, factor: number): number {
  let hash = factor
  for (let at = 0; at < text.length; at++) {
    hash = Math.imul(hash ^ text.charCodeAt(at), factor)
    hash ^= hash >>> 15
  }
  hash = Math.imul(hash, 0x85ebca6b)
  return hash ^ (hash >>> 13)
}
