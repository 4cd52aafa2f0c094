// The patterns of a definition: which keys they match, and how an operator reads them.

import { concatBytes } from '../../base/bytes.ts'
import { shownKey, toBinaryString } from '../../client/encoding.ts'
import type { IndexDefinition } from '../../protocol/kv/indexes/definition.ts'
import { matchesKey } from '../definition/pattern.ts'

type Pattern = readonly Uint8Array[]

/** The pattern with which the whole key of each record begins. */
export function recordPatternOf({ namespacePattern, keyPattern }: IndexDefinition): Pattern {
  const joint = concatBytes([namespacePattern.at(-1)!, keyPattern[0]!])
  return [...namespacePattern.slice(0, -1), joint, ...keyPattern.slice(1)]
}

/** Whether the pattern matches the prefix, and ends exactly where the prefix ends. */
export function matchesExactly(pattern: Pattern, prefix: Uint8Array): boolean {
  const matches = (key: Uint8Array): boolean => matchesKey({ namespacePattern: [], keyPattern: pattern }, key)
  return matches(prefix) && (prefix.length === 0 || !matches(prefix.subarray(0, -1)))
}

/** A star stands for each segment. Bytes that are not UTF-8 are escaped. */
export function patternText(pattern: Pattern): string {
  const escape = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16)}`
  return pattern
    .map(shownKey)
    .map(part => (typeof part === 'string' ? part : toBinaryString(part).replaceAll(/[\x80-\xff]/g, escape)))
    .join('*')
}
