// Builds keys that sort like the values they are made of.
//
// Each part ends with `#`, which sorts before every character inside a part. So a shorter string sorts before a longer
// one, and the key of a tuple is a prefix of exactly the keys that continue it. Applications store these keys: the
// format must never change.
import { refuseInput } from '../../base/errors/errors.ts'
import { encodeSortableDouble } from '../../base/sortable-double.ts'
import { checkKeyLength, encodeText } from './encoding.ts'

type Sortable = string | number | { getTime(): number }

/** A part of a key: a string, a number or a date, or one of these as `{ descending: value }`. */
export type KeyPart = Sortable | { readonly descending: Sortable }

/**
 * Builds a key that sorts by its first part, then by its second, and so on. Strings sort by code point. Use the key of
 * the first parts as a `prefix`, and the same type at each position. Throws a StrettoError BAD_REQUEST for any other
 * type, NaN or an invalid date.
 *
 * @param parts - Strings, numbers or dates. `{ descending: value }` reverses the order of a part.
 * @example
 * await db.put(tupleKey('open', { descending: 250 }, 'lot-7'), 'a chair')
 * @example
 * const week = { from: tupleKey('ada', new Date('2030-01-07')), to: tupleKey('ada', new Date('2030-01-14')) }
 * await db.range(week).toArray()
 */
export function tupleKey(...parts: readonly KeyPart[]): string {
  let key = ''
  for (const part of parts) {
    const isDescending = typeof part === 'object' && part !== null && 'descending' in part
    const value = isDescending ? part.descending : part
    if (typeof value === 'string') {
      checkKeyLength(key.length + value.length)
      key += isDescending ? descendingText(value) : ascendingText(value)
    } else key += numberText(isDescending ? -numberOfPart(value) : numberOfPart(value))
    key += '#'
  }
  return key
}

/** `$` follows `#`, so escaped characters keep their order and sort before all others. */
function ascendingText(text: string): string {
  return text.replaceAll(/[^%-\uffff]/g, character => `$${hex(character.charCodeAt(0))}`)
}

/** `~` sorts after the digits, so a string sorts after those that continue it. */
function descendingText(text: string): string {
  return `${Array.from(encodeText(text), byte => hex(0xff - byte)).join('')}~`
}

function numberOfPart(value: Exclude<Sortable, string>): number {
  const number = typeof value === 'number' ? value : value?.getTime?.()
  if (typeof number === 'number' && !Number.isNaN(number)) return number
  refuseInput('each part of a key must be a string, a number other than NaN, a valid date, or { descending: part }')
}

function numberText(number: number): string {
  return Array.from(encodeSortableDouble(number), byte => hex(byte.charCodeAt(0))).join('')
}

function hex(byte: number): string {
  return byte.toString(16).padStart(2, '0')
}
