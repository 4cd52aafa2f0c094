// Decodes a page of a range with its keys as strings. One call of the decoder takes as long as copying a hundred
// characters, so each call decodes many keys.
import { keyBytesMax } from '../../protocol/kv/fields.ts'
import { EntryReader, type EntryWithKey } from '../../protocol/kv/read-page.ts'
import { decodeText, type ReceivedKey } from '../values/encoding.ts'

interface TextPage {
  readonly revision: number
  readonly entries: readonly EntryWithKey<ReceivedKey>[]
}

/** Keys are decoded once they have this many bytes. Each keeps the text of the others in memory, so they are few. */
const togetherBytes = 768
const together = new Uint8Array(togetherBytes + keyBytesMax)

/**
 * Values are views into `page`.
 * @throws StrettoError BAD_REQUEST
 */
export function readTextPage(page: Uint8Array): TextPage {
  const reader = new EntryReader(page)
  const count = reader.array() - 1
  const revision = reader.number()
  const entries: EntryWithKey<ReceivedKey | number>[] = []
  let first = 0
  let size = 0
  while (entries.length < count) {
    const entry = reader.entryWithKeyIn(together, size)
    entries.push(entry)
    size = entry.key
    if (size < togetherBytes && entries.length < count) continue
    decodeKeys(entries, first, size)
    first = entries.length
    size = 0
  }
  reader.end()
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- `decodeKeys` has replaced all numbers
  return { revision, entries: entries as EntryWithKey<ReceivedKey>[] }
}

/** Replaces the ends of the keys from `first` on by the keys. */
function decodeKeys(entries: EntryWithKey<unknown>[], first: number, size: number): void {
  const text = decodeText(together.subarray(0, size))
  // Any other text is shorter than its bytes, or has a replacement character.
  const isAscii = text.length === size && !text.includes('\ufffd')
  let start = 0
  for (let at = first; at < entries.length; at++) {
    const entry = entries[at]!
    const end = Number(entry.key)
    entry.key = isAscii ? text.slice(start, end) : together.slice(start, end)
    start = end
  }
}
