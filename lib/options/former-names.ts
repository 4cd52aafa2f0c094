// The names that some options had in earlier releases.
//
// A former name works wherever the current one does, without a warning. Help and messages use only the current names,
// and so does all code that runs after `replaceFormerNames`.
import { optionNamed } from '../base/errors/option-text.ts'
import { usageError } from '../base/errors/usage-error.ts'
import { serverOptionTexts } from './option-texts.ts'
import { readSwitch } from './option-value.ts'

export const formerNames: readonly string[] = serverOptionTexts.flatMap(({ formerName }) => formerName ?? [])

/** Returns the current name for a former one, and any other name unchanged. */
export function currentName(name: string): string {
  return serverOptionTexts.find(({ formerName }) => formerName === name)?.name ?? name
}

/**
 * Moves each value from a former name to the current one. Neither name overrides the other, even if one is a flag and
 * the other a variable: whoever has set both may not know that they are the same option.
 * @throws UsageError if the two names of an option have different values
 */
export function replaceFormerNames(values: Map<string, string>): void {
  for (const { name, formerName, placeholder } of serverOptionTexts) {
    if (formerName === undefined || !values.has(formerName)) continue
    const read = (key: string) =>
      placeholder === null ? readSwitch(optionNamed(key), values.get(key)!) : values.get(key)
    const value = read(formerName)
    if (values.has(name) && read(name) !== value)
      throw usageError`${optionNamed(name)} and its former name ${optionNamed(formerName)} have different values: set only ${optionNamed(name)}`
    values.set(name, String(value))
    values.delete(formerName)
  }
}
