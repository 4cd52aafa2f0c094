// Counts the keys of a range, except for those that a typed namespace does not show.
import { reservedKeyPattern } from '../../../protocol/kv/fields.ts'
import { endOfPattern } from '../../../protocol/kv/indexes/definition.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { KeyExclusion } from '../../../protocol/kv/queries.ts'
import type { RangeCursor } from '../../../storage/lsm/range-cursor.ts'
import { userKeyAt } from '../../../storage/rows/row-format.ts'
import type { EntryPage } from '../table/cursor.ts'
import type { Version } from '../table/version.ts'

const slash = 0x2f

/** A page that only counts. It decodes a key only if its bytes show that it may be excluded. */
export class KeyCounter implements EntryPage {
  count = 0
  readonly #recordPattern: readonly string[] | null
  /** The slash of a nested key is at this position or later. */
  readonly #nestedFrom: number

  constructor({ recordPattern }: KeyExclusion) {
    this.#recordPattern = recordPattern?.map(part => keyText(part)) ?? null
    this.#nestedFrom = this.#recordPattern?.join('').length ?? Number.POSITIVE_INFINITY
  }

  addRow({ bytes, keyAt, valueAt }: RangeCursor): boolean {
    const start = keyAt + userKeyAt
    const nestedFrom = start + this.#nestedFrom
    for (let at = start; at < valueAt; at++) {
      const byte = bytes[at]
      // Every reserved key has a zero byte.
      if (byte === 0 || (byte === slash && at >= nestedFrom)) return this.#add(bytes.toString('latin1', start, valueAt))
    }
    this.count++
    return true
  }

  addVersion({ key }: Version): boolean {
    return this.#add(key)
  }

  #add(key: string): boolean {
    const end = this.#recordPattern && endOfPattern(this.#recordPattern, key, 0)
    const isNested = end !== null && key.includes('/', end)
    if (!isNested && !reservedKeyPattern.test(key)) this.count++
    return true
  }
}
