// The patterns of a definition: which keys they match, and how an operator reads them.

import { shownKey, toBinaryString } from '../../client/values/encoding.ts'
import { restAfter } from '../definition/pattern.ts'

type Pattern = readonly Uint8Array[]

/** Whether the pattern matches the prefix, and ends exactly where the prefix ends. */
export function matchesExactly(pattern: Pattern, prefix: Uint8Array): boolean {
  return restAfter(pattern.map(toBinaryString), toBinaryString(prefix)) === ''
}

/** A star stands for each segment. Bytes that are not UTF-8 are escaped. */
export function patternText(pattern: Pattern): string {
  const escape = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16)}`
  return pattern
    .map(shownKey)
    .map(part => (typeof part === 'string' ? part : toBinaryString(part).replaceAll(/[\x80-\xff]/g, escape)))
    .join('*')
}
