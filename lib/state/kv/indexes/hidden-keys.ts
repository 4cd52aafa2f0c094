// The keys in which indexes are stored. They are versioned like all others, but only the machine reads and writes them.
//
// Each is  FF FF FF FF · u32 id of the index · kind · namespace without the part that all namespaces share · and then:
//
//   e  entry         term · key of the record without its namespace. The value is empty
//   o  oversized     key of the record without its namespace. This record has no entries. The value is empty
//   u  unique term   term. It lets a write check uniqueness with one lookup. The value is empty if one record has the
//                    term, and otherwise the number of records as decimal text
import { endOfTextPrefix } from '../../../base/bytes.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'

export const hiddenPrefix = '\xff\xff\xff\xff'
export const hiddenKind = { entry: 'e', oversized: 'o', uniqueTerm: 'u' } as const
export type HiddenKind = (typeof hiddenKind)[keyof typeof hiddenKind]
/** The length of the prefix, the id and the kind. */
export const hiddenHeaderBytes = 9
/** The value of a key that says everything by existing. */
export const markerValue = new Uint8Array(0)

/** A range of keys with one character for each byte. `to` is exclusive. */
export interface BoundedRange {
  readonly from: string
  readonly to: string
}

/** The range of all keys with a prefix, which must have a byte other than FF. */
export function boundedRangeOf(prefix: string): BoundedRange {
  return { from: prefix, to: endOfTextPrefix(prefix)! }
}

export function prefixOfIndex(id: number): string {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(id)
  return hiddenPrefix + keyText(bytes)
}

export function kindOfHidden(key: string): HiddenKind {
  return key[hiddenHeaderBytes - 1] as HiddenKind
}

export function isIndexEntry(key: string): boolean {
  return kindOfHidden(key) === hiddenKind.entry && key.startsWith(hiddenPrefix)
}

/** The value of a unique term that this many records have; null for none. */
export function encodeHolderCount(count: number): Uint8Array | null {
  if (count <= 0) return null
  return count === 1 ? markerValue : keyBytes(String(count))
}

export function decodeHolderCount(value: Uint8Array | undefined): number {
  if (value === undefined) return 0
  return value.length === 0 ? 1 : Number(keyText(value))
}
