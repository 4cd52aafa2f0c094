// Parses the kinds of values that several options share, with errors that name the option.
import type { TextPart } from '../base/errors/option-text.ts'
import { optionNamed } from '../base/errors/option-text.ts'
import { UsageError, usageError } from '../base/errors/usage-error.ts'

/** @throws UsageError with the name of the option in front of the parser's message */
export function parseOption<Value>(name: string, text: string, parse: (text: string) => Value): Value {
  try {
    return parse(text)
  } catch (error) {
    throw error instanceof UsageError ? usageError`invalid ${optionNamed(name)}: ${error.message}` : error
  }
}

/** The items of a list with commas or, as in YAML, line breaks. */
export function listOf(text: string | undefined): string[] {
  return (text ?? '')
    .split(/[,\n]/)
    .map(item => item.trim())
    .filter(item => item !== '')
}

/** YAML and env files have several words for `true` and `false`. */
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
