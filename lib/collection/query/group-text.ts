// Converts the strings of groups. A record can hold half of a surrogate pair, for example in a title that was cut in an
// emoji. An index encodes it like any other code point, which UTF-8 forbids. The value of a group has to keep it, or
// `after` would skip other groups or repeat this one forever.
import { decodeText, encodeText, fromBinaryString, toBinaryString } from '../../client/values/encoding.ts'

export function decodeGroupText(bytes: Uint8Array): string {
  const text = decodeText(bytes)
  if (!text.includes('\ufffd')) return text
  return toBinaryString(bytes)
    .split(/(\xed[\xa0-\xbf][\x80-\xbf])/)
    .map((part, at) => (at % 2 === 0 ? decodeText(fromBinaryString(part)) : decodeSurrogate(part)))
    .join('')
}

export function encodeGroupText(text: string): Uint8Array {
  const parts = text
    .split(/(\p{Surrogate})/u)
    .map((part, at) => (at % 2 === 0 ? toBinaryString(encodeText(part)) : encodeSurrogate(part.charCodeAt(0))))
  return fromBinaryString(parts.join(''))
}

function decodeSurrogate(bytes: string): string {
  return String.fromCharCode(0xd000 | ((bytes.charCodeAt(1) & 0x3f) << 6) | (bytes.charCodeAt(2) & 0x3f))
}

function encodeSurrogate(unit: number): string {
  return String.fromCharCode(0xed, 0x80 | ((unit >> 6) & 0x3f), 0x80 | (unit & 0x3f))
}
