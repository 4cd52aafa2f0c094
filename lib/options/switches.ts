// Reads switches: `true` or `false`, and the other words that YAML and env files have for them.
import type { TextPart } from '../base/option-text.ts'
import { usageError } from '../base/usage-error.ts'

const words: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['1', true],
  ['yes', true],
  ['on', true],
  ['false', false],
  ['0', false],
  ['no', false],
  ['off', false]
])

/** Case does not matter. `source` says where the text comes from. @throws UsageError */
export function readSwitch(source: TextPart, text: string): boolean {
  const value = words.get(text.trim().toLowerCase())
  if (value === undefined) throw usageError`invalid ${source} '${text}': use true or false`
  return value
}
