// Formats values for people.

import { terminalControl } from '../../base/errors/message-text.ts'
import { formatText } from '../../base/text/pasted-value.ts'
import { formatSize } from '../../base/text/size-text.ts'

export function formatNumber(value: number): string {
  return value.toLocaleString('en')
}

/** `1 key`, `2 keys`. */
export function countText(count: number, noun: string): string {
  return `${formatNumber(count)} ${noun}${count === 1 ? '' : 's'}`
}

export function firstLines(lines: readonly string[], countMax: number): string {
  const rest = lines.length - countMax
  return [...lines.slice(0, countMax), ...(rest > 0 ? [`… and ${countText(rest, 'further line')}`] : [])].join('\n')
}

/** The bytes as text, with a byte order mark if they begin with one; null if they are not valid UTF-8. */
export function textOrNull(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
  } catch {
    return null
  }
}

/** Line breaks and tabs stay: elements for values show them. */
export function visibleText(text: string): string {
  return text.replaceAll(terminalControl, character => (/[\t\r\n]/.test(character) ? character : formatText(character)))
}

/** The start of a value in one line. */
export function previewOf(bytes: Uint8Array, lengthMax = 80): string {
  const text = textOrNull(bytes.subarray(0, 4 * lengthMax)) ?? textOrNull(bytes)
  if (text === null) return `${formatSize(bytes.length)} of binary data`
  const line = text.replaceAll(/\s+/g, ' ')
  return line.length > lengthMax ? `${line.slice(0, lengthMax)}…` : line
}

const hexBytesMax = 1_024

export function hexLines(bytes: Uint8Array): string {
  const lines: string[] = []
  for (let at = 0; at < Math.min(bytes.length, hexBytesMax); at += 16) {
    lines.push(Array.from(bytes.subarray(at, at + 16), byte => byte.toString(16).padStart(2, '0')).join(' '))
  }
  return bytes.length > hexBytesMax ? `${lines.join('\n')}\n…` : lines.join('\n')
}
