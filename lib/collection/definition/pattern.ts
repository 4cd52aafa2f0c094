// Divides the option `pattern` into the part that matches the prefix of a collection, and the part for its keys.
import { concatBytes } from '../../base/bytes.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { quote } from '../../base/errors/message-text.ts'
import { decodeText, encodeBound, fromBinaryString, toBinaryString } from '../../client/values/encoding.ts'
import type { IndexDefinition } from '../../protocol/kv/indexes/definition.ts'

type DividedPattern = Pick<IndexDefinition, 'namespacePattern' | 'keyPattern'>

/** Says which keys are the records of a collection. */
export type Patterns = DividedPattern & Pick<IndexDefinition, 'excludesNested'>

/**
 * A pattern begins where the prefix of `createCollection` begins, after `homePrefix`. It may also describe the whole
 * prefix, because the home may itself be the namespace of one customer.
 * @throws StrettoError BAD_REQUEST, TOO_LARGE
 */
export function parsePattern(pattern: string | undefined, homePrefix: Uint8Array, prefix: Uint8Array): DividedPattern {
  if (pattern === undefined) return { namespacePattern: [prefix], keyPattern: [new Uint8Array(0)] }
  if (typeof pattern !== 'string') refuseInput('pattern must be a string')
  if (/\*(?!\/)/.test(pattern)) refuseInput('a slash must follow each star of a pattern')
  const parts = toBinaryString(encodeBound(pattern)).split('*')
  const text = toBinaryString(prefix)
  return (
    divide(parts.with(0, toBinaryString(homePrefix) + parts[0]!), text) ??
    divide(parts, text) ??
    refuseInput(`the pattern ${quote(pattern)} does not match the prefix ${quote(decodeText(prefix))}`)
  )
}

function divide(parts: readonly string[], prefix: string): DividedPattern | null {
  for (const [at, rest] of restsAtParts(parts, prefix).entries()) {
    if (!parts[at]!.startsWith(rest)) continue
    return {
      namespacePattern: [...parts.slice(0, at), rest].map(fromBinaryString),
      keyPattern: [parts[at]!.slice(rest.length), ...parts.slice(at + 1)].map(fromBinaryString)
    }
  }
  return null
}

/** Whether a key of the collection, without its prefix, is one of its records. */
export function matchesKey({ keyPattern, excludesNested }: Patterns, key: Uint8Array): boolean {
  const rest = restAfter(keyPattern.map(toBinaryString), toBinaryString(key))
  return rest !== null && !(excludesNested && rest.includes('/'))
}

/** The pattern with which the whole key of each record begins. */
export function recordPatternOf({ namespacePattern, keyPattern }: DividedPattern): readonly Uint8Array[] {
  const joint = concatBytes([namespacePattern.at(-1)!, keyPattern[0]!])
  return [...namespacePattern.slice(0, -1), joint, ...keyPattern.slice(1)]
}

/** Returns what is left of the text after the parts of a pattern, or null if it does not begin with them. */
export function restAfter(parts: readonly string[], text: string): string | null {
  const [last, rest] = [parts.at(-1)!, restsAtParts(parts, text)[parts.length - 1]]
  return rest?.startsWith(last) ? rest.slice(last.length) : null
}

/** Returns what is left of the text where each part begins, as far as the earlier parts match. */
function restsAtParts(parts: readonly string[], text: string): string[] {
  const rests = [text]
  for (const part of parts.slice(0, -1)) {
    const rest = rests.at(-1)!
    const slash = rest.indexOf('/', part.length)
    if (!rest.startsWith(part) || slash === -1) break
    rests.push(rest.slice(slash))
  }
  return rests
}
