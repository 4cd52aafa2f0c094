// Writes the labels of a series in the text format of Prometheus, also for names that clients have chosen.
import { isUtf8 } from 'node:buffer'
import { createHash } from 'node:crypto'

/** A name can be as long as a key, and Prometheus stores it with every series. */
export const labelBytesMax = 256
const hashDigits = 16
const hashMark = '...'
const endsWithHash = new RegExp(`\\.{3}[0-9a-f]{${hashDigits}}$`)

/**
 * Returns the label value for a name. A name that is too long or is not UTF-8 is cut and ends with its hash, so that
 * different names never share a series. For the same reason, a name that already ends like that gets a hash too.
 */
export function labelValueOf(name: Uint8Array): string {
  const text = Buffer.from(name.subarray(0, labelBytesMax)).toString()
  if (name.length <= labelBytesMax && isUtf8(name) && !endsWithHash.test(text)) return text
  const room = new Uint8Array(labelBytesMax - hashMark.length - hashDigits)
  // This method encodes only whole characters.
  const { read } = new TextEncoder().encodeInto(text, room)
  return text.slice(0, read) + hashMark + createHash('sha256').update(name).digest('hex').slice(0, hashDigits)
}

/** Returns a text such as `prefix="shop/",queue="mail"`. */
export function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}="${value.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`)
    .join(',')
}
