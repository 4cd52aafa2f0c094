// Parses the value of an option with a parser that does not know the option, so that its error can name it.
import { optionNamed } from '../base/option-text.ts'
import { UsageError, usageError } from '../base/usage-error.ts'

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
